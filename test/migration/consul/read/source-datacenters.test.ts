import { setImmediate as immediate } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { SourceDatacenters } from '../../../../migration/consul/read/source-datacenters.ts';
import { FleetClient } from '../../../support/fleet-client.ts';
import { freeze } from '../../../support/freeze.ts';
import { consulOver, LiveGateway, sourceSettings } from '../../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul } from '../../../support/real-consul.ts';
import { until } from '../../../support/until.ts';

describeRealConsul('the datacenters of a federated Consul', () => {
  test("another one's catalog is read through Consul, also right after an outage, and an unknown one's is empty", async () => {
    const [own, other] = await Promise.all([
      startRealConsul(),
      startRealConsul({ config: { datacenter: 'dc2' } }),
    ]);
    const gateway = new LiveGateway();
    const proxy = new SourceProxy(gateway, sourceSettings(own.url));
    const client = new FleetClient(own.url);
    try {
      const datacenters = new SourceDatacenters(gateway, consulOver(proxy), () => false);
      await own.kill();
      expect(await datacenters.names()).toEqual([]);
      await own.restart();
      await client.put(`/v1/agent/join/127.0.0.1:${other.ports.serfWan}?wan=1`);
      await client.untilAnswer('/v1/catalog/nodes?dc=dc2', ({ status }) => status === 200);
      const nodesOf = async (name: string): Promise<string> =>
        Buffer.from((await datacenters.catalogOf(name, '')('/v1/catalog/nodes')).body).toString();
      expect(await nodesOf('dc2')).toContain(other.nodeName);
      expect(await nodesOf('nowhere')).toBe('[]');
    } finally {
      client.close();
      proxy.close();
      await Promise.all([own.stop(), other.stop()]);
    }
  });

  test('nobody waits for the list for 30 s after a silent Consul has let a reading time out', async () => {
    const consul = await startRealConsul();
    const gateway = new LiveGateway();
    const proxy = new SourceProxy(gateway, sourceSettings(consul.url, { timeoutMs: 1200 }));
    let skippedMs = 0;
    const { datacenter, view } = gateway;
    const clock = { ...gateway.clock, monoMs: () => gateway.clock.monoMs() + skippedMs };
    const datacenters = new SourceDatacenters({ datacenter, view, clock }, consulOver(proxy), () => false);
    await freeze(consul.pid);
    try {
      const respondsAtOnce = (): Promise<unknown> => Promise.race([datacenters.names(), immediate('waits')]);
      expect(await respondsAtOnce()).toBe('waits');
      await until(async () => (await respondsAtOnce()) !== 'waits');
      expect([await respondsAtOnce(), await respondsAtOnce()]).toEqual([[], []]);
      skippedMs = 30_000;
      expect(await respondsAtOnce()).toBe('waits');
    } finally {
      proxy.close();
      await consul.kill();
      await consul.stop();
    }
  });
});
