import { expect, test } from '@jest/globals';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import { openHostCounts } from '../../../migration/operators/hosts.ts';
import type { SwappedServer } from '../../../migration/ports/swapped-server.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { FakePhases, LiveGateway, partContext, ruleOf, sourceSettings } from '../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';

describeRealConsul('the agents that are left', () => {
  test('include a server without a gateway only after a cutover in place', async () => {
    const consul = await startRealConsul();
    const left = async (phase: Phase, isInPlace: boolean): Promise<unknown> => {
      const [gateway, source] = [new LiveGateway(), sourceSettings(consul.url)];
      const proxy = new SourceProxy(gateway, source);
      const settings = isInPlace ? { server: { state: 'swapped' } as SwappedServer } : {};
      const read = openHostCounts(
        partContext(gateway, new FakePhases(ruleOf('catalog', '', phase)), source, settings, proxy),
      );
      let counts = await read();
      // A count is missing if Consul takes longer than a second.
      while (counts.left === null) counts = await read();
      proxy.close();
      return counts.left.names;
    };
    try {
      expect([
        await left('cutover', true),
        await left('local-reads', true),
        await left('cutover', false),
      ]).toEqual([[consul.nodeName], [], []]);
    } finally {
      await consul.stop();
    }
  }, 60_000);
});
