import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { FakePhases, ruleOf } from '../../../support/live-gateway.ts';
import { FakeSource } from '../fake-source.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

let source: FakeSource;
let migrating: MigratingGateway;

beforeEach(async () => {
  source = await new FakeSource().open();
  source.set('app/a', 'only there');
  source.set('_gw/term/app/', '2');
  const phases = new FakePhases(ruleOf('kv', 'app/', 'local-reads', { term: 1 }));
  migrating = await new MigratingGateway(source.address, phases).open();
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

const read = () => migrating.http.request('/v1/kv/app/a?consistent');

/** Holds writes until a request waits for that, and `end` has run. */
function holdUntil(end: () => void): void {
  const held = async (): Promise<void> => {
    await new Promise((resolve) => setImmediate(resolve));
    migrating.holds = { held: () => undefined };
    end();
  };
  migrating.holds = { held };
}

test('a gateway that missed a cutover refuses a consistent read', async () => {
  expect(await read()).toMatchObject({ status: 500, text: expect.stringContaining('moved on') });
});

test('a consistent read under the hold of a cutover is answered here once the step is made', async () => {
  holdUntil(() => migrating.phases.set(ruleOf('kv', 'app/', 'cutover', { term: 2, step: 2 })));
  expect((await read()).status).toBe(404);
});

test('a consistent read under the hold of a cutover is answered by the source if that is called off', async () => {
  holdUntil(() => source.set('_gw/term/app/', '1'));
  expect((await read()).status).toBe(200);
});

test('a consistent read does not fail because the gateways’ token may not read the term key', async () => {
  source.bend = ({ url }) => (url.includes('_gw/') ? { status: 403, body: 'Permission denied' } : undefined);
  expect((await read()).status).toBe(200);
});
