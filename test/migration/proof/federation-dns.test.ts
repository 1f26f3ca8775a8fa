import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { ask } from '../../compat/dns/dns-client.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { put, send } from '../two-hosts/site.ts';
import { mostGates } from '../../support/skips.ts';

describeRealConsul('DNS for a datacenter without gateways, at a gateway and at its light agent', () => {
  const started: AgentProcess[] = [];
  let consul: AgentProcess;
  let other: AgentProcess;
  let gateway: AgentProcess;
  let host: AgentProcess;

  const codesOf = (name: string): Promise<unknown[]> =>
    Promise.all(
      [gateway, host].map(
        async ({ ports }) => (await ask({ name, type: 'A', port: ports.dns })).packet.rcode,
      ),
    );
  const untilFound = (name: string): Promise<void> =>
    until(async () => (await codesOf(name)).every((code) => code === 'NOERROR'));
  const step = async (phase: string): Promise<void> => {
    for (const kind of ['kv', 'catalog']) {
      const order = { kind, prefix: '', phase, skip: mostGates, reason: 'a test is short' };
      await until(async () => {
        const { result } = (await put(`${gateway.url}/v1/grapevine/migration/step`, order)) as StepReport;
        return result === 'done' || result === 'waiting';
      });
    }
  };
  const restartWithoutConsul = async (): Promise<void> => {
    await consul.kill();
    await gateway.restart();
    await untilFound('near.service.consul');
  };

  beforeAll(async () => {
    other = await startRealConsul({ config: { datacenter: 'dc2' } });
    started.push(other, (consul = await startRealConsul()));
    await put(`${consul.url}/v1/agent/join/127.0.0.1:${other.ports.serfWan}?wan=1`);
    for (const [Service, { url }] of Object.entries({ near: consul, far: other }))
      await put(`${url}/v1/catalog/register`, { Node: 'n', Address: '10.0.0.1', Service: { Service } });
    for (const Service of ['near', 'alias']) {
      const pointing = { Service, ID: `${Service}-2`, Address: 'far.service.dc2.consul' };
      await put(`${consul.url}/v1/catalog/register`, { Node: 'n', Address: '10.0.0.1', Service: pointing });
    }
    started.push((gateway = await startGateway({ config: { migration: { source: consul.url } } })));
    for (const phase of ['mirror', 'dual', 'shadow', 'local-reads']) await step(phase);
    started.push((host = await startLightAgent([gateway.url])));
  });
  afterAll(() => Promise.all(started.map((each) => each.stop())));

  test('denies a name that is no datacenter, as Consul does, so that a resolver tries its next search domain', async () => {
    for (const name of ['db.consul', 'service.db.consul'])
      expect(await codesOf(name)).toEqual(['NXDOMAIN', 'NXDOMAIN']);
    await untilFound('dc2.consul');
    expect(await codesOf('service.dc2.consul')).toEqual(['NOERROR', 'NOERROR']);
  });

  test("serves a service whose instance has an unreachable datacenter's name as its address, as Consul does", async () => {
    await other.kill();
    for (const name of ['near.service.consul', 'alias.service.consul'])
      for (const type of ['A', 'SRV'] as const) {
        const [expected, ...got] = await Promise.all(
          [consul, gateway, host].map(async ({ ports }) => {
            const { rcode, answers = [] } = (await ask({ name, type, port: ports.dns })).packet;
            return { rcode, types: answers.map((each) => each.type) };
          }),
        );
        expect(expected).toMatchObject({
          rcode: 'NOERROR',
          types: expect.arrayContaining([expect.any(String)]),
        });
        expect(got).toEqual([expected, expected]);
      }
    await other.restart();
  });

  test('fails, and denies no service, until Consul has listed its datacenters', async () => {
    await restartWithoutConsul();
    expect(await codesOf('db.consul')).toEqual(['NXDOMAIN', 'NXDOMAIN']);
    expect(await codesOf('far.service.dc2.consul')).toEqual(['SERVFAIL', 'SERVFAIL']);
    expect(await send('GET', `${host.url}/v1/catalog/datacenters`)).toEqual([200, ['dc1']]);
    await consul.restart();
    await put(`${consul.url}/v1/agent/join/127.0.0.1:${other.ports.serfWan}?wan=1`);
    await untilFound('far.service.dc2.consul');
    expect(await codesOf('far.service.typo.consul')).toEqual(['NXDOMAIN', 'NXDOMAIN']);
  });

  test('denies an unknown datacenter once the migration is final and Consul is off', async () => {
    for (const phase of ['cutover', 'final']) await step(phase);
    await restartWithoutConsul();
    expect(await codesOf('far.service.typo.consul')).toEqual(['NXDOMAIN', 'NXDOMAIN']);
  });
});
