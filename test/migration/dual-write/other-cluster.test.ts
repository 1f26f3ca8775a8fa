import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { MigratingGateway } from '../migrating-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';

let source: FakeServer;
let phases: FakePhases;
let migrating: MigratingGateway;

beforeEach(async () => {
  source = await new FakeServer().open();
  phases = new FakePhases(ruleOf('kv', '', 'passthrough'), ruleOf('kv', 'app/', 'dual', { term: 3 }));
  migrating = await new MigratingGateway(source.address, phases).open();
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

const put = (key: string, body: string): ReturnType<typeof migrating.http.request> =>
  migrating.http.request(`/v1/kv/${key}`, { method: 'PUT', body });

test('another cluster that answers at the address of Consul gets no write', async () => {
  expect((await put('app/a', 'ours')).text).toBe('true');
  source.serverIds = ['other'];
  source.delete('_gw/term/app/');
  source.delete('app/a');
  const refused = await put('app/a', 'lost?');
  expect([refused.status, refused.text.includes('another cluster responds')]).toEqual([500, true]);
  expect([source.entries.has('app/a'), source.entries.has('_gw/term/app/')]).toEqual([false, false]);
  source.serverIds = ['three', 'four'];
  expect((await put('app/a', 'again')).text).toBe('true');
});

test('another cluster gets writes once an operator has accepted it', async () => {
  await put('app/a', 'ours');
  source.serverIds = ['other'];
  source.delete('_gw/term/app/');
  expect((await put('app/a', 'not yet')).status).toBe(500);
  Object.assign(phases, { source: { id: 'dc1:other', timeline: 1 } });
  expect((await put('app/a', 'theirs now')).text).toBe('true');
});

test('no term key is set while the list of servers cannot be read, unless the token may not see it', async () => {
  let status = 404;
  source.bend = ({ url }) =>
    url.startsWith('/v1/catalog/service/consul') ? { status, body: 'Permission denied' } : undefined;
  const refused = await put('app/a', 'whose?');
  expect([refused.status, source.entries.has('_gw/term/app/')]).toEqual([500, false]);
  status = 403;
  expect((await put('app/a', 'ours')).text).toBe('true');
});

test('a term key that was deleted in the same cluster is set again', async () => {
  await put('app/a', 'ours');
  source.delete('_gw/term/app/');
  expect((await put('app/a', 'two')).text).toBe('true');
  expect(source.text('_gw/term/app/')).toBe('3');
});
