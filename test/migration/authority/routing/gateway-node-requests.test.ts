import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { getService, serviceValue } from '../../../../src/state/catalog/catalog.ts';
import type { Row } from '../../../../src/state/store.ts';
import { FakePhases, ruleOf } from '../../../support/live-gateway.ts';
import { check, register, serviceOf } from '../../../node/machine.ts';
import { FakeSource } from '../fake-source.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

let source: FakeSource;
let migrating: MigratingGateway;
beforeEach(async () => {
  source = await new FakeSource().open();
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

test('a service that the gateway does not have belongs to an agent of the source with the same name', async () => {
  await retag('gateway', 'other');
  expect(nodesAtSource()).toEqual(['gateway']);
  expect(getService(migrating.gateway.view, 'gateway', 'other')).toBeUndefined();
});

test.each(['catalog/node', 'catalog/node-services', 'health/node', 'internal/ui/node'])(
  "/v1/%s shows the gateway's node under its own name, which the source does not know",
  async (endpoint) => {
    expect((await migrating.http.request(`/v1/${endpoint}/Gateway`)).text).toContain('"Node":"gateway"');
    expect(source.seen).toEqual([]);
    await migrating.http.request(`/v1/${endpoint}/other`);
    expect(source.seen).toHaveLength(1);
  },
);
