import { expect, test } from '@jest/globals';
import {
  judgeClientAgents,
  judgeDnsToken,
  judgeMesh,
  readLeftBehind,
  type LeftBehind,
} from '../../../migration/gates/left-behind.ts';
import { judgeFederation, readFederation } from '../../../migration/gates/federation.ts';
import type { GateFinding } from '../../../migration/gate.ts';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import { FakePhases, LiveGateway, partContext, sourceSettings } from '../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { startConsulHost } from '../../support/consul-host.ts';
import { until } from '../../support/until.ts';
import { publishing } from '../../../compat/light/attachment.ts';
import { deadHealth } from '../../../compat/agent/own-catalog-entries.ts';
import type { ConsulContext } from '../../../migration/ports/parts.ts';

async function readAt<T>(url: string, read: (context: ConsulContext) => Promise<T>): Promise<T> {
  const [gateway, settings] = [new LiveGateway(), sourceSettings(url)];
  const proxy = new SourceProxy(gateway, settings);
  return read(partContext(gateway, new FakePhases(), settings, {}, proxy)).finally(() => proxy.close());
}

const datacentersAt = async (url: string): Promise<GateFinding> =>
  judgeFederation(await readAt(url, readFederation), 'cutover');

describeRealConsul('what stays at Consul', () => {
  test('another datacenter and a service on a server are red, and a Consul that has died only warns', async () => {
    const [own, other] = await Promise.all([
      startRealConsul(),
      startRealConsul({ config: { datacenter: 'dc2' } }),
    ]);
    try {
      expect(await datacentersAt(own.url)).toEqual({
        state: 'green',
        detail: 'Consul is not federated',
      });
      await fetch(`${own.url}/v1/agent/join/127.0.0.1:${other.ports.serfWan}?wan=1`, { method: 'PUT' });
      let verdict = await datacentersAt(own.url);
      while (verdict.state === 'green') verdict = await datacentersAt(own.url);
      expect(verdict).toMatchObject({ state: 'red', detail: expect.stringContaining('dc2 has no gateways') });
      const left = await readAt(own.url, readLeftBehind);
      expect(left?.agents).toEqual({ ok: true, value: { servers: [own.nodeName], clients: [] } });
      expect(judgeClientAgents(left).state).toBe('green');
      await fetch(`${own.url}/v1/agent/service/register`, { method: 'PUT', body: '{"Name":"exporter"}' });
      expect(judgeClientAgents(await readAt(own.url, readLeftBehind))).toMatchObject({
        state: 'red',
        detail: expect.stringContaining(`servers: "exporter on ${own.nodeName}". `),
      });
    } finally {
      await Promise.all([own.stop(), other.stop()]);
    }
    const dead = await readAt(own.url, readLeftBehind);
    for (const verdict of [judgeClientAgents(dead), judgeMesh(dead), await datacentersAt(own.url)])
      expect(verdict).toMatchObject({
        state: 'green',
        warns: true,
        detail: expect.stringContaining('could not be checked'),
      });
  });

  test('an agent that Consul counts as alive is ignored only while a light agent of its name passes', async () => {
    const server = await startRealConsul();
    const host = await startConsulHost(server, '', { node_name: 'Web-1' });
    const gateway = new LiveGateway();
    const state = async (): Promise<string> =>
      judgeClientAgents(await readAt(server.url, (context) => readLeftBehind(context, gateway.view))).state;
    const attach = (name: string): Promise<unknown> => {
      const node = { node: name, id: name, address: '127.0.0.1', taggedAddresses: null, meta: null };
      const standing = {
        digest: undefined,
        tokenProblem: undefined,
        isBySecret: false,
        reconnect: undefined,
        keepsNode: false,
        hasOwnName: false,
        home: 'dc1',
      };
      return gateway.propose(publishing('attach', 1, { node, services: [], checks: [] }, standing));
    };
    try {
      await attach('other');
      await until(async () => (await state()) === 'red');
      await attach('Web-1');
      expect(await state()).toBe('green');
      await gateway.propose({ kind: 'attached-node', op: 'fail', health: deadHealth('Web-1') });
      expect(await state()).toBe('red');
    } finally {
      await host.stop();
      await server.stop();
    }
  });
});

test('client agents are red, and the first five are named', () => {
  const clients = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];
  const left: LeftBehind = {
    agents: { ok: true, value: { servers: [], clients } },
    serverServices: { ok: true, value: [] },
    mesh: { found: [], unread: [] },
  };
  expect(judgeClientAgents(left)).toMatchObject({
    state: 'red',
    detail: expect.stringContaining('"e" and 2 more'),
  });
});

test('DNS without a token is a warning, not a red gate', () => {
  expect(judgeDnsToken(['gw-1'])).toMatchObject({
    state: 'green',
    warns: true,
    detail: expect.stringContaining('NXDOMAIN'),
  });
});
