import { expect, test } from '@jest/globals';
import type { Requester } from '../../../../migration/consul/http/connection.ts';
import { fleetNodes, ownCopyOf } from '../../../../migration/report/compare/own-copy.ts';

/** A gateway with these phases by prefix, and the paths that it was asked for. */
function gatewayIn(phases: Readonly<Record<string, string>>, status = 200): Requester & { paths: string[] } {
  const rules = Object.entries(phases).map(([prefix, phase]) => ({ kind: 'kv', prefix, phase }));
  const body = Buffer.from(JSON.stringify({ rules, gateways: [{ name: 'G1' }] }));
  const paths: string[] = [];
  return {
    address: 'gateway',
    paths,
    request: async ({ path }) => {
      paths.push(path);
      return { kind: 'answer', status, header: () => undefined, body };
    },
  };
}

const below = (prefix: string) => ({ prefixes: [prefix], kv: true, catalog: true });

test('in local-reads no read is consistent, because the gateway would forward it to Consul', async () => {
  const gateway = gatewayIn({ '': 'mirror', 'app/': 'local-reads' });
  const { requester } = await ownCopyOf(gateway, below('app/x/'));
  await requester.request({ method: 'GET', path: '/v1/kv/app/x/?recurse&consistent', bytesMax: 1 });
  expect(gateway.paths.at(-1)).toBe('/v1/kv/app/x/?recurse&stale');
});

test.each([
  ['a list', '57', '[]'],
  ['a transaction', undefined, '{"Results":[{"KV":{"Key":"a","ModifyIndex":57}}]}'],
])(
  'in local-reads %s that Consul has served for an old copy stops the comparison',
  async (_, index, body) => {
    const gateway = gatewayIn({ '': 'local-reads' });
    const { requester } = await ownCopyOf(gateway, below(''));
    gateway.request = () =>
      Promise.resolve({ kind: 'answer', status: 200, header: () => index, body: Buffer.from(body) });
    await expect(
      requester.request({ method: 'GET', path: '/v1/kv/?consistent', bytesMax: 1 }),
    ).rejects.toThrow('its copy is too old');
  },
);

test.each(['passthrough', 'mirror', 'dual', 'shadow'])(
  'a comparison over a prefix in %s is refused',
  async (phase) => {
    const gateway = gatewayIn({ '': 'cutover', 'app/': phase });
    await expect(ownCopyOf(gateway, below(''))).rejects.toThrow('grapevine migrate verify');
  },
);

test('a token that may not read the phases gets a warning', async () => {
  expect((await ownCopyOf(gatewayIn({}, 403), below(''))).warning).toContain('operator:read');
});

test("the fleet's nodes are known under both their names", async () => {
  const copy = await ownCopyOf(gatewayIn({ '': 'cutover' }), below(''));
  const body = Buffer.from(JSON.stringify([{ Node: 'Kept1' }, { Node: 'grapevine-web1' }]));
  const consul: Requester = {
    address: 'consul',
    request: () => Promise.resolve({ kind: 'answer', status: 200, header: () => undefined, body }),
  };
  expect([...(await fleetNodes(copy, consul))].toSorted()).toEqual(['g1', 'grapevine-web1', 'kept1', 'web1']);
});
