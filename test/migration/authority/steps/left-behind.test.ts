import { expect, test } from '@jest/globals';
import {
  clientAgentsVerdict,
  datacentersVerdict,
  dnsTokenVerdict,
  meshVerdict,
  readLeftBehind,
  type LeftBehind,
} from '../../../../migration/authority/steps/left-behind.ts';
import { SourceProxy } from '../../../../migration/source/proxy/source-proxy.ts';
import { FakePhases, LiveGateway, partContext, sourceSettings } from '../../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul } from '../../../support/real-consul.ts';

async function leftAt(url: string): Promise<LeftBehind | undefined> {
  const [gateway, settings] = [new LiveGateway(), sourceSettings(url)];
  const proxy = new SourceProxy(gateway, settings);
  return readLeftBehind({ ...partContext(gateway, new FakePhases(), settings), proxy }).finally(() =>
    proxy.close(),
  );
}

describeRealConsul('what stays at Consul', () => {
  test('another datacenter is red, and a Consul that has died only warns', async () => {
    const [own, other] = await Promise.all([
      startRealConsul(),
      startRealConsul({ config: { datacenter: 'dc2' } }),
    ]);
    try {
      expect(datacentersVerdict(await leftAt(own.url))).toEqual({
        state: 'green',
        detail: 'Consul is not federated',
      });
      await fetch(`${own.url}/v1/agent/join/127.0.0.1:${other.ports.serfWan}?wan=1`, { method: 'PUT' });
      let left = await leftAt(own.url);
      while (datacentersVerdict(left).state === 'green') left = await leftAt(own.url);
      expect(datacentersVerdict(left)).toMatchObject({
        state: 'red',
        detail: expect.stringContaining('"dc2"'),
      });
      expect(left?.agents).toEqual({ ok: true, value: { servers: [own.nodeName], clients: [] } });
    } finally {
      await Promise.all([own.stop(), other.stop()]);
    }
    const dead = await leftAt(own.url);
    for (const verdict of [clientAgentsVerdict, meshVerdict, datacentersVerdict])
      expect(verdict(dead)).toMatchObject({
        state: 'green',
        warns: true,
        detail: expect.stringContaining('could not be checked'),
      });
  });
});

test('client agents are red, and the first five are named', () => {
  const clients = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];
  const left: LeftBehind = {
    agents: { ok: true, value: { servers: [], clients } },
    mesh: { found: [], unread: [] },
    datacenters: { ok: true, value: [] },
  };
  expect(clientAgentsVerdict(left)).toMatchObject({
    state: 'red',
    detail: expect.stringContaining('"e" and 2 more'),
  });
});

test('DNS without a token is a warning, not a red gate', () => {
  expect(dnsTokenVerdict(['gw-1'])).toMatchObject({
    state: 'green',
    warns: true,
    detail: expect.stringContaining('NXDOMAIN'),
  });
});
