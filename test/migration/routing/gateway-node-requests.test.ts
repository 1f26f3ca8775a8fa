import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { getService, serviceValue } from '../../../src/state/catalog/catalog.ts';
import type { Row } from '../../../src/state/store.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { check, register, serviceOf } from '../../node/machine.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

let source: FakeServer;
let migrating: MigratingGateway;
beforeEach(async () => {
  source = await new FakeServer().open();
  source.bend = () => ({ status: 200, body: 'true' });
  migrating = await new MigratingGateway(
    source.address,
    new FakePhases(ruleOf('catalog', '', 'passthrough')),
  ).open();
  const alive = { ...check('gateway', 'alive', 'passing'), serviceId: 's' };
  migrating.http.machine.step({ ...register('gateway', [alive]), service: serviceOf('gateway') });
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

const retag = (Node: string, ID: string) =>
  migrating.http.request('/v1/catalog/register', {
    method: 'PUT',
    body: JSON.stringify({ Node, Address: '127.0.0.1', Service: { ID, Service: 's', Tags: ['master'] } }),
  });
const tags = (): readonly string[] =>
  serviceValue(getService(migrating.gateway.view, 'gateway', 's') as Row).tags;
const nodesAtSource = (): unknown[] =>
  source.seen.map(({ body }) => (JSON.parse(body) as { Node: string }).Node);

test.each(['Gateway', 'grapevine-gateway'])(
  "new tags for a service of the gateway's agent under the node %s change that instance on both sides",
  async (node) => {
    expect((await retag(node, 's')).text).toBe('true');
    expect(tags()).toEqual(['master']);
    expect(nodesAtSource()).toEqual(['grapevine-gateway']);
  },
);

test('a service that the gateway does not have belongs to an agent of Consul with the same name', async () => {
  await retag('gateway', 'other');
  expect(nodesAtSource()).toEqual(['gateway']);
  expect(getService(migrating.gateway.view, 'gateway', 'other')).toBeUndefined();
});

test.each(['catalog/node', 'catalog/node-services', 'health/node', 'internal/ui/node'])(
  "/v1/%s shows the gateway's node under its own name, which Consul does not know",
  async (endpoint) => {
    expect((await migrating.http.request(`/v1/${endpoint}/Gateway`)).text).toContain('"Node":"gateway"');
    expect(source.seen).toEqual([]);
    await migrating.http.request(`/v1/${endpoint}/other`);
    expect(source.seen).toHaveLength(1);
  },
);

const txn = (...ops: readonly object[]) =>
  migrating.http.request('/v1/txn', { method: 'PUT', body: JSON.stringify(ops) });

test.each([
  ['node', { Node: { Verb: 'get', Node: { Node: 'gateway' } } }],
  ['service', { Service: { Verb: 'get', Node: 'gateway', Service: { ID: 's' } } }],
  ['check', { Check: { Verb: 'get', Check: { Node: 'gateway', CheckID: 'alive' } } }],
])("a transaction reads the gateway's own %s, and no other at the gateway", async (_, op) => {
  expect([(await txn(op)).status, source.seen]).toEqual([200, []]);
  await txn(JSON.parse(JSON.stringify(op).replace('gateway', 'other')) as object);
  expect(source.seen).toHaveLength(1);
});

test("a transaction changes the gateway's own service, and is refused if it also needs Consul", async () => {
  const retagging = (tag: string) => ({
    Service: { Verb: 'set', Node: 'gateway', Service: { ID: 's', Service: 's', Tags: [tag] } },
  });
  expect((await txn(retagging('master'))).status).toBe(200);
  expect((await txn(retagging('replica'), { Node: { Verb: 'get', Node: { Node: 'other' } } })).status).toBe(
    409,
  );
  expect([tags(), source.seen]).toEqual([['master'], []]);
});

test.each<[string, (node: string) => object]>([
  ['catalog/service/s?near=_agent', (Node: string) => ({ Node })],
  ['catalog/nodes?near=gateway', (Node: string) => ({ Node })],
  ['health/service/s?near=_agent', (Node: string) => ({ Node: { Node } })],
])("/v1/%s has the gateway's own entry first", async (path, entry) => {
  source.bend = () => ({ status: 200, body: JSON.stringify(['a', 'grapevine-gateway', 'z'].map(entry)) });
  expect(JSON.parse((await migrating.http.request(`/v1/${path}`)).text)).toEqual(
    ['grapevine-gateway', 'a', 'z'].map(entry),
  );
});

test("a prepared query near the agent names the gateway's node at Consul", async () => {
  await migrating.http.request('/v1/query/q/execute?near=_agent&limit=1');
  expect(JSON.stringify(source.seen)).toContain('limit=1&near=grapevine-gateway');
});

test("Consul's result of such a query has the gateway's own instance first", async () => {
  const result = (...nodes: readonly string[]) => ({
    Service: 's',
    Nodes: nodes.map((Node) => ({ Node: { Node } })),
    Failovers: 0,
  });
  source.bend = () => ({ status: 200, body: JSON.stringify(result('a', 'z', 'grapevine-gateway')) });
  const { text } = await migrating.http.request('/v1/query/q/execute?near=_agent');
  expect(text).toBe(JSON.stringify(result('grapevine-gateway', 'a', 'z')));
});
