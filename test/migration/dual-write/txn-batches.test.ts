import { connect } from 'node:net';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { failure } from '../../../compat/wire/http.ts';
import { TxnBatches } from '../../../migration/dual-write/txn-batches.ts';
import type { WritePlan } from '../../../migration/dual-write/write-plans.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { decodeKv } from '../../../src/state/values.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { MigratingGateway } from '../migrating-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';

let source: FakeServer;
let migrating: MigratingGateway;
let isTermKeyHeld: boolean;

beforeEach(async () => {
  isTermKeyHeld = false;
  source = await new FakeServer().open();
  const phases = new FakePhases(ruleOf('kv', '', 'passthrough'), ruleOf('kv', 'app/', 'dual', { term: 3 }));
  migrating = await new MigratingGateway(source.address, phases).open();
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

const stored = (key: string): string | undefined => {
  const value = migrating.gateway.view.get(Kind.kv, key)?.value;
  return value ? Buffer.from(decodeKv(value).value).toString() : undefined;
};
const open = (): readonly string[] =>
  [...migrating.gateway.view.range(Kind.openDualWrite, '', undefined)].flatMap(({ key, value }) =>
    value === null ? [] : [key],
  );
const put = (key: string, body: string): ReturnType<typeof migrating.http.request> =>
  migrating.http.request(`/v1/kv/${key}`, { method: 'PUT', body });
/** Local registers touch no topic: there is no event to wait for. */
const until = async (holds: () => boolean): Promise<void> => {
  while (!holds()) await new Promise((resolve) => setTimeout(resolve, 2));
};

/** Holds back Consul's answer about the term key until the answer is called: all writes wait for it. */
const holdTermKey = (): ((bend?: typeof source.bend) => void) => {
  let go: (bend: typeof source.bend) => void = () => {};
  source.bend = ({ method, url }, res) => {
    if (method !== 'GET' || !url.startsWith('/v1/kv/_gw/term/')) return undefined;
    isTermKeyHeld = true;
    go = (bend) => {
      source.bend = bend;
      res.writeHead(404, { 'X-Consul-Index': '5', 'X-Consul-KnownLeader': 'true' }).end();
    };
    return 'handled';
  };
  return (bend = () => undefined) => go(bend);
};

test('writes that come while others are under way share transactions, and each is answered and stored', async () => {
  const names = Array.from({ length: 100 }, (_, n) => `app/shared-${n}`);
  const go = holdTermKey();
  const writes = names.map((name) => put(name, `value of ${name}`));
  await until(() => migrating.requests.interceptor.openWrites('kv', 'app/') === names.length);
  go();
  const answers = await Promise.all(writes);
  expect(answers.map(({ text }) => text)).toEqual(names.map(() => 'true'));
  await migrating.settled();
  expect(names.map(stored)).toEqual(names.map((name) => `value of ${name}`));
  // On a slow machine intents have gone to disk, and a later commit removes them.
  await until(() => open().length === 0);
  const txns = source.seen.filter(({ url, body }) => url === '/v1/txn' && body.includes('app/shared-'));
  // At most 32 transactions wait for the term key; the other writes share the next ones.
  expect(txns.length).toBeLessThanOrEqual(34);
  for (const { body } of txns) expect((JSON.parse(body) as unknown[]).length).toBeLessThanOrEqual(64);
});

test('writes that share a transaction with one that Consul denies succeed', async () => {
  const go = holdTermKey();
  const deny: typeof source.bend = ({ url, body }) => {
    if (url.startsWith('/v1/kv/app/denied')) return { status: 403, body: 'Permission denied' };
    if (url !== '/v1/txn' || !body.includes('"app/denied"')) return undefined;
    const at = (JSON.parse(body) as { KV: { Key: string } }[]).findIndex(({ KV }) => KV.Key === 'app/denied');
    return {
      status: 409,
      body: JSON.stringify({ Results: null, Errors: [{ OpIndex: at, What: 'Permission denied' }] }),
    };
  };
  const names = ['a', 'b', 'denied', 'c', 'd', 'e'].map((name) => `app/${name}`);
  const writes = names.map((name) => put(name, 'x'));
  await until(() => migrating.requests.interceptor.openWrites('kv', 'app/') === names.length);
  go(deny);
  const answers = await Promise.all(writes);
  expect(answers.map(({ status }) => status)).toEqual([200, 200, 403, 200, 200, 200]);
  await migrating.settled();
  expect(names.map((name) => source.entries.has(name))).toEqual([true, true, false, true, true, true]);
  expect(names.map(stored)).toEqual(['x', 'x', undefined, 'x', 'x', 'x']);
});

test('a write whose client leaves while it waits for the term key is not sent to Consul', async () => {
  const { interceptor } = migrating.requests;
  const go = holdTermKey();
  const intercept = jest.spyOn(interceptor, 'intercept');
  const socket = connect(migrating.http.port, '127.0.0.1');
  socket.write('PUT /v1/kv/app/left HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx');
  await until(() => isTermKeyHeld);
  socket.resetAndDestroy();
  await until(() => intercept.mock.calls.some(([request]) => request.isAbandoned?.() === true));
  go();
  await migrating.settled();
  expect(stored('app/left')).toBeUndefined();
}, 10_000);

test('the writes that shared a transaction with such a write are sent again', async () => {
  const refused = { kind: 'refused', reply: failure(500, 'the client has left') } as const;
  const batches = new TxnBatches(migrating.gateway.clock, async ({ request }) =>
    request.isAbandoned?.() === true ? refused : { kind: 'done', results: [], deletedIndex: 0 },
  );
  const send = (hasLeft: boolean) =>
    batches.send({
      token: '',
      rules: [ruleOf('kv', 'app/', 'dual')],
      ops: ['{}'],
      shares: true,
      request: { isAbandoned: () => hasLeft },
    } as unknown as WritePlan);
  // The first one goes alone.
  const outcomes = await Promise.all([false, false, true, false].map(send));
  expect(outcomes.map(({ kind }) => kind)).toEqual(['done', 'done', 'refused', 'done']);
});
