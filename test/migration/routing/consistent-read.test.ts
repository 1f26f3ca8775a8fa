import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { put } from '../../node/machine.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

let source: FakeServer;
let migrating: MigratingGateway;
/** Time that passes while the gateway checks a response, milliseconds. */
let passMs = 0;

beforeEach(async () => {
  source = await new FakeServer().open();
  source.set('app/a', 'only there');
  source.set('_gw/term/app/', '2');
  const phases = new FakePhases(ruleOf('kv', 'app/', 'local-reads', { term: 1 }));
  passMs = 0;
  migrating = await new MigratingGateway(source.address, phases, { passMs: () => passMs }).open();
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

const read = () => migrating.http.request('/v1/kv/app/a?consistent');

/** Holds writes until a request waits for that, and `end` has run. */
function holdUntil(end: () => void): void {
  const pause = async (): Promise<void> => {
    await new Promise((resolve) => setImmediate(resolve));
    migrating.pauses = { pauseOf: () => undefined };
    end();
  };
  migrating.pauses = { pauseOf: pause };
}

test('a gateway that missed a cutover refuses a consistent read', async () => {
  expect(await read()).toMatchObject({ status: 500, text: expect.stringContaining('made a step') });
});

test('a consistent read under the write pause of a cutover is answered here once the step is made', async () => {
  holdUntil(() => migrating.phases.set(ruleOf('kv', 'app/', 'cutover', { term: 2, step: 2 })));
  expect((await read()).status).toBe(404);
});

test('a consistent read under the write pause of a cutover is answered by Consul if that is called off', async () => {
  holdUntil(() => source.set('_gw/term/app/', '1'));
  expect((await read()).status).toBe(200);
});

test('a consistent read does not fail because the gateways’ token may not read the term key', async () => {
  source.bend = ({ url }) => (url.includes('_gw/') ? { status: 403, body: 'Permission denied' } : undefined);
  expect((await read()).status).toBe(200);
});

test.each([
  ['a key is read once more', 'kv/app/a', 2],
  ['a list over both sides is read once more', 'kv/app/?recurse', 2],
  ['a transaction is read once more', 'txn', 2],
  ['a watch is not repeated', 'kv/app/a?index=1', 1],
  ['a consistent read is not repeated', 'kv/app/a?consistent', 1],
])('%s if the check of the term key was slow, as during an election', async (_, path, reads) => {
  migrating.phases.set(...migrating.phases.rules, ruleOf('kv', 'app/moved/', 'cutover'));
  source.set('_gw/term/app/', '1');
  source.set('app/a', 'after 0 checks');
  let checks = 0;
  source.bend = ({ url }) => {
    if (!url.includes('_gw/term/')) return;
    passMs += 1000;
    source.set('app/a', `after ${++checks} checks`);
  };
  const body = JSON.stringify([{ KV: { Verb: 'get', Key: 'app/a' } }]);
  const { text } = await migrating.http.request(`/v1/${path}`, path === 'txn' ? { method: 'PUT', body } : {});
  expect([checks, text]).toEqual([reads, expect.stringContaining(btoa(`after ${reads - 1} checks`))]);
});

describe('a consistent transaction that only reads', () => {
  const body = JSON.stringify([{ KV: { Verb: 'get', Key: 'app/a' } }]);
  const txn = () => migrating.http.request('/v1/txn?consistent', { method: 'PUT', body });

  test.each(['succeeds', 'fails'])(
    'is refused by a gateway that missed a cutover, where it %s at Consul',
    async (how) => {
      if (how === 'fails')
        source.bend = ({ url }) => (url.includes('txn') ? { status: 409, body: '{}' } : undefined);
      expect(await txn()).toMatchObject({ status: 500, text: expect.stringContaining('made a step') });
    },
  );

  test('is answered here once the step is made', async () => {
    holdUntil(() => migrating.phases.set(ruleOf('kv', 'app/', 'cutover', { term: 2, step: 2 })));
    expect(await txn()).toMatchObject({ status: 409, text: expect.stringContaining("doesn't exist") });
  });
});

const unconfirmed = { kind: 'unconfirmed', zone: 'app/', owner: 'g2', reason: 'g2 is away' };

describe('a consistent list over both sides', () => {
  const moved = ruleOf('kv', 'app/moved/', 'cutover');
  const list = () => migrating.http.request('/v1/kv/app/?recurse&consistent');
  beforeEach(() => migrating.phases.set(...migrating.phases.rules, moved));

  test('is refused by a gateway that missed a cutover', async () => {
    expect(await list()).toMatchObject({ status: 500, text: expect.stringContaining('made a step') });
  });

  test('shows what the owners had, and is refused where one cannot be asked', async () => {
    source.set('_gw/term/app/', '1');
    const { gateway } = migrating;
    Object.assign(migrating.http.fleet, {
      confirm: () => gateway.propose(put('app/moved/late', '1')).then(() => ({ kind: 'confirmed' })),
    });
    expect((await list()).text).toContain('app/moved/late');
    Object.assign(migrating.http.fleet, { confirm: () => Promise.resolve(unconfirmed) });
    expect(await list()).toMatchObject({
      status: 500,
      text: expect.stringMatching(/^No cluster leader.*is away/),
    });
  });

  test('shows nothing of Consul once the step is made', async () => {
    holdUntil(() => migrating.phases.set(ruleOf('kv', 'app/', 'cutover', { term: 2, step: 2 }), moved));
    expect((await list()).status).toBe(404);
  });
});

describe.each([
  ['a key', '/v1/kv/app/a?consistent', { kind: 'key', key: 'app/a' }],
  ['a list', '/v1/kv/app/?recurse&consistent', { kind: 'prefix', prefix: 'app/' }],
  ['a transaction', '/v1/txn?consistent', { kind: 'key', key: 'app/a' }],
])('a consistent read of %s that a cutover overtakes', (_, path, scope) => {
  const body = JSON.stringify([{ KV: { Verb: 'get', Key: 'app/a' } }]);
  const ask = () => migrating.http.request(path, path.includes('txn') ? { method: 'PUT', body } : {});
  beforeEach(() =>
    holdUntil(() => migrating.phases.set(ruleOf('kv', 'app/', 'cutover', { term: 2, step: 2 }))),
  );

  test('shows what the owner had', async () => {
    const { gateway } = migrating;
    const asked: unknown[] = [];
    const confirm = async (each: unknown): Promise<object> => {
      asked.push(each);
      await gateway.propose(put('app/a', 'late'));
      return { kind: 'confirmed' };
    };
    Object.assign(migrating.http.fleet, { confirm });
    expect((await ask()).text).toContain(btoa('late'));
    expect(asked).toEqual([{ ...scope, isOfClient: true }]);
  });

  test('is refused where the owner cannot be asked', async () => {
    Object.assign(migrating.http.fleet, { confirm: () => Promise.resolve(unconfirmed) });
    expect(await ask()).toMatchObject({
      status: 500,
      text: expect.stringMatching(/^No cluster leader.*is away/),
    });
  });
});

test.each([
  ['kv', 'app/', '/v1/kv/app/a'],
  ['catalog', '', '/v1/catalog/nodes'],
] as const)(
  'a consistent query of %s that waits at Consul asks the owners after a cutover',
  async (of, prefix, path) => {
    // A query waits only for an index that Consul has shown.
    await read();
    migrating.phases.set(ruleOf(of, prefix, 'local-reads', { term: 1 }));
    Object.assign(migrating.http.fleet, { confirm: () => Promise.resolve(unconfirmed) });
    source.bend = () => {
      migrating.phases.set(ruleOf(of, prefix, 'cutover', { term: 2, step: 2 }));
      return { status: 200, body: '[]' };
    };
    const answer = await migrating.http.request(`${path}?consistent&index=1`);
    expect(answer).toMatchObject({ status: 500, text: expect.stringMatching(/^No cluster leader.*is away/) });
  },
);
