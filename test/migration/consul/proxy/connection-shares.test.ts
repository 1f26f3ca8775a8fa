import { expect, test } from '@jest/globals';
import {
  ConnectionShares,
  type ConnectionSharesOptions,
} from '../../../../migration/consul/proxy/connection-shares.ts';
import { LiveGateway } from '../../../support/live-gateway.ts';

/** The slots of one of three gateways for watches, requests and replication. */
async function sharesOf(limit: number, more: Partial<ConnectionSharesOptions>): Promise<readonly number[]> {
  const { clock, log } = new LiveGateway();
  const gateways = () =>
    ['a', 'b', 'c'].map((name) => ({ nodeId: name, nodeName: name, region: '', alive: true }));
  const shares = new ConnectionShares({
    gateway: { clock, log, gateways },
    connections: 42,
    requests: 22,
    replication: 47,
    isOwnConsul: false,
    mayAddConnections: true,
    address: () => 'consul',
    streams: () => 0,
    mayBeProxied: () => false,
    readLimit: () => Promise.resolve(limit),
    ...more,
  });
  const all = (): readonly number[] => [
    shares.forWatches(1e6),
    shares.forRequests(1e6),
    shares.forReplication,
  ];
  all();
  await Promise.resolve();
  return all();
}

test.each([
  [200, [50, 22, 47]],
  [4096, [3093, 256, 309]],
  [32_768, [10_000, 256, 10_000]],
  [Infinity, [10_000, 256, 10_000]],
])('a swapped server divides a limit of %d by itself', async (limit, shares) => {
  expect(await sharesOf(limit, { isOwnConsul: true })).toEqual(shares);
});

test.each([
  [200, true],
  [2000, true],
  [2000, false],
])('separate gateways stay within a limit of %d together (behind a proxy: %s)', async (limit, isProxied) => {
  const [watches = 0, requests = 0, replication = 0] = await sharesOf(limit, {
    mayBeProxied: () => isProxied,
  });
  expect(3 * (watches + requests) + replication).toBeLessThan(0.8 * limit);
});

test.each([{ isOwnConsul: true }, { mayBeProxied: () => true }, {}])(
  'a set number of connections holds with %p',
  async (more) => {
    expect(await sharesOf(32_768, { ...more, mayAddConnections: false })).toEqual([42, 22, 47]);
  },
);
