import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

let source: FakeServer;
let migrating: MigratingGateway;

// Consul refuses the gateways' own token. The client's may write its keys, and may not read the term key.
beforeEach(async () => {
  source = await new FakeServer().open();
  source.bend = ({ headers, body }) =>
    headers['x-consul-token'] === 'gateways' || body.includes('_gw/')
      ? { status: 403, body: 'ACL not found' }
      : undefined;
  const phases = new FakePhases(ruleOf('kv', 'app/', 'dual', { term: 3 }));
  migrating = await new MigratingGateway(source.address, phases, { token: 'gateways' }).open();
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

const put = async (): Promise<readonly [number, string]> => {
  const headers = { 'X-Consul-Token': 'client' };
  const answer = await migrating.http.request('/v1/kv/app/a', { method: 'PUT', body: 'one', headers });
  return [answer.status, answer.text];
};

/** Adds a gateway to the fleet that answers so. */
const another = (alive: boolean, answer: () => unknown): void => {
  const { gateway } = migrating;
  const call = gateway.call;
  const [own] = gateway.gateways();
  if (own === undefined) throw new Error('no gateway');
  gateway.gateways = () => [own, { nodeId: 'b', nodeName: 'gateway-b', region: '', alive }];
  gateway.call = async (nodeName, topic, body) =>
    nodeName === 'gateway-b' ? answer() : call(nodeName, topic, body);
};

test('a client writes what Consul lets it write, though Consul refuses the gateways’ token', async () => {
  another(true, () => ({ term: 3, isHeld: false }));
  expect(await put()).toEqual([200, 'true']);
  expect(source.text('app/a')).toBe('one');
});

test('nothing is written where another gateway knows of a later step', async () => {
  another(true, () => ({ term: 4, isHeld: false }));
  expect(await put()).toEqual([500, expect.stringContaining('made a step (term 4)')]);
  expect(source.entries.has('app/a')).toBe(false);
});

test.each([
  ['holds writes for a step', true, 'a step is being made'],
  ['cannot be reached', false, 'gateway-b is not reachable'],
])('nothing is written while another gateway %s', async (_, alive, why) => {
  another(alive, () => ({ term: 3, isHeld: true }));
  expect(await put()).toEqual([500, expect.stringContaining(why)]);
  expect(source.entries.has('app/a')).toBe(false);
});
