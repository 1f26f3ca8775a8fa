import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { leaseMs } from '../../../migration/dual-write/leased-writes.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { decodeKv, encodeValue } from '../../../src/state/values.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { until } from '../../support/until.ts';
import { MigratingGateway } from '../migrating-gateway.ts';
import { FakeServer, type Seen } from '../fake-consul/server.ts';

let source: FakeServer;
let phases: FakePhases;
let migrating: MigratingGateway;
/** Time that passes while the gateway is paused, milliseconds. */
let passMs = 0;

beforeEach(async () => {
  source = await new FakeServer().open();
  phases = new FakePhases(ruleOf('kv', '', 'passthrough'), ruleOf('kv', 'app/', 'dual', { term: 3 }));
  passMs = 0;
  migrating = await new MigratingGateway(source.address, phases, { passMs: () => passMs }).open();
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
/** Writes, and waits until what Consul took is stored here too. */
const putStored = async (key: string, body: string): ReturnType<typeof put> => {
  const answer = await put(key, body);
  await migrating.settled();
  return answer;
};
const put = (key: string, body: string): ReturnType<typeof migrating.http.request> =>
  migrating.http.request(`/v1/kv/${key}`, { method: 'PUT', body });
const count = (name: string): number => migrating.gateway.counts.get(name) ?? 0;

/** Holds back what this gateway is to store, until the answer is called. */
const holdStoring = (): (() => void) => {
  let go = (): void => {};
  const gone = new Promise<void>((resolve) => {
    go = resolve;
  });
  migrating.gateway.delay = ({ kind }) => (kind === 'mirror-apply' ? gone : undefined);
  return go;
};

test('in local-reads a write is stored here, under the index that Consul gave it', async () => {
  phases.set(ruleOf('kv', 'app/', 'local-reads', { term: 3 }));
  const answer = await putStored('app/a', 'one');
  expect([answer.status, answer.text]).toEqual([200, 'true']);
  expect(stored('app/a')).toBe('one');
  const row = migrating.gateway.view.get(Kind.kv, 'app/a');
  expect(row?.stamp).toBe(source.entries.get('app/a')?.modifyIndex);
  await until(() => open().length === 0);
  expect(migrating.acknowledged.map(({ key, index }) => [key, index])).toEqual([['app/a', row?.stamp]]);
});

test('in dual a client is answered before its write is stored here', async () => {
  const go = holdStoring();
  const answer = await put('app/a', 'one');
  expect([answer.text, stored('app/a')]).toEqual(['true', undefined]);
  go();
  await migrating.settled();
  expect(stored('app/a')).toBe('one');
  await until(() => open().length === 0);
});

test('an acknowledged write that is not stored here yet is read at Consul after a step to local-reads', async () => {
  const go = holdStoring();
  await put('app/a', 'one');
  phases.set(ruleOf('kv', 'app/', 'local-reads', { term: 3 }));
  const body = JSON.stringify([{ KV: { Verb: 'get', Key: 'app/a' } }]);
  expect((await migrating.http.request('/v1/kv/app/a')).text).toContain('"b25l"');
  expect((await migrating.http.request('/v1/kv/app/?keys')).text).toContain('app/a');
  expect((await migrating.http.request('/v1/txn', { method: 'PUT', body })).text).toContain('"app/a"');
  go();
  await migrating.settled();
});

test('writers of one key beyond 256 waiting ones are refused, and a renewal and another key are still served', async () => {
  const held: (() => void)[] = [];
  source.bend = ({ url, body }, res) => {
    if (url.includes('/renew/')) return { status: 200, body: '[]' };
    if (!body.includes('"app/hot"')) return undefined;
    held.push(() => res.writeHead(403).end('Permission denied'));
    return 'handled';
  };
  const writes = Array.from({ length: 260 }, () => put('app/hot', 'one'));
  await until(() => count('dual.crowded') === 3 && held.length === 1);
  const renewal = '/v1/session/renew/5eed0000-0000-4000-8000-000000000001';
  expect((await migrating.http.request(renewal, { method: 'PUT' })).status).toBe(200);
  expect((await put('app/other', 'one')).status).toBe(200);
  source.bend = () => undefined;
  for (const go of held) go();
  expect((await Promise.all(writes)).filter(({ status }) => status === 429)).toHaveLength(3);
});

test('in dual an intent goes to disk if Consul takes long', async () => {
  let go: (() => void) | undefined;
  source.bend = ({ body }, res) => {
    if (!body.includes('"app/a"')) return undefined;
    go = () => res.writeHead(500).end('too late');
    return 'handled';
  };
  const write = put('app/a', 'one');
  await until(() => go !== undefined && open().includes('k/app/a'));
  go?.();
  expect((await write).text).toBe('too late');
  await until(() => open().length === 0);
});

test('in local-reads a write is acknowledged before it is stored at the gateway', async () => {
  phases.set(ruleOf('kv', 'app/', 'local-reads', { term: 3 }));
  const go = holdStoring();
  expect([(await put('app/a', 'one')).text, stored('app/a')]).toEqual(['true', undefined]);
  go();
  await until(() => stored('app/a') === 'one' && open().length === 0);
});

test('a write whose answer is lost fails as at Consul, and its key is repaired', async () => {
  source.bend = ({ body }) => (body.includes('"app/a"') ? 'lost' : undefined);
  const answer = await put('app/a', 'one');
  expect([answer.status, answer.text.startsWith('rpc error making call: ')]).toEqual([500, true]);
  await until(() => stored('app/a') === 'one' && open().length === 0);
  expect(count('dual.unknown')).toBe(1);
});

test('a write that Consul answers with 500 is answered with the same text, and its key is repaired', async () => {
  await putStored('app/a', 'before');
  source.bend = ({ method }) => (method === 'PUT' ? { status: 500, body: 'No cluster leader' } : undefined);
  const answer = await putStored('app/a', 'after');
  expect([answer.status, answer.text]).toEqual([500, 'No cluster leader']);
  await until(() => count('dual.repaired') === 1 && open().length === 0);
  expect(stored('app/a')).toBe('before');
});

test('intents that a crash left behind are repaired after the next start', async () => {
  await migrating.requests.stop();
  source.set('app/there', 'at the source');
  const { machine } = migrating.http;
  for (const key of ['app/there', 'app/gone']) {
    machine.step({
      kind: 'mirror-apply',
      source: 'dc1:test',
      timeline: 0,
      cursors: {},
      records: [
        {
          kind: Kind.kv,
          key,
          stamp: 2,
          born: 2,
          value: Buffer.from([0x94, 0, 0, 0xa0, 0xc4, 1, 0x30]),
          ix: null,
        },
      ],
    });
    const value = encodeValue({ cause: 'intent', sinceMs: 1 });
    machine.step({
      kind: 'local',
      puts: [{ kind: Kind.openDualWrite, key: `k/${key}`, value }],
      deletes: [],
      catalog: [],
    });
  }
  migrating.requests.start();
  await until(() => open().length === 0);
  expect(stored('app/there')).toBe('at the source');
  expect(stored('app/gone')).toBeUndefined();
});

test('a client is answered with success if Consul has its write and this gateway cannot store it', async () => {
  migrating.gateway.refuse = ({ kind }) =>
    kind === 'mirror-apply' ? { kind: 'refused', status: 500, message: 'not today' } : undefined;
  const answer = await put('app/a', 'one');
  expect([answer.status, answer.text]).toEqual([200, 'true']);
  await until(() => count('dual.not_stored') > 0 && open().includes('k/app/a'));
  migrating.gateway.refuse = () => undefined;
  await until(() => stored('app/a') === 'one' && open().length === 0);
});

test('an answer from before authority moved away and back is not stored, and the key is read again', async () => {
  source.bend = ({ url, body }) => {
    // This gateway hears of two steps between Consul's answer and storing it.
    if (url === '/v1/txn' && body.includes('"app/a"')) phases.set(ruleOf('kv', 'app/', 'dual', { term: 5 }));
    return undefined;
  };
  const applied: string[] = [];
  migrating.gateway.refuse = (command) => {
    if (command.kind === 'mirror-apply') applied.push(`term ${phases.ofKey('app/a')?.term ?? 0}`);
    return undefined;
  };
  expect((await put('app/a', 'one')).text).toBe('true');
  await until(() => stored('app/a') === 'one' && open().length === 0);
  expect([count('dual.not_stored'), count('dual.repaired'), applied]).toEqual([1, 1, ['term 5']]);
});

test('a write that could not be stored here is read at Consul until it is repaired', async () => {
  phases.set(ruleOf('kv', 'app/', 'local-reads', { term: 3 }));
  migrating.gateway.refuse = ({ kind }) =>
    kind === 'mirror-apply' ? { kind: 'refused', status: 500, message: 'not today' } : undefined;
  await putStored('app/a', 'one');
  expect(stored('app/a')).toBeUndefined();
  expect((await migrating.http.request('/v1/kv/app/a')).text).toContain('"b25l"');
});

test('Consul refuses a write of a gateway that missed a step, and the client is told why', async () => {
  await put('app/a', 'one');
  source.set('_gw/term/app/', '4');
  const answer = await put('app/a', 'two');
  expect(answer.status).toBe(500);
  expect(answer.text).toContain('the migration of "app/" made a step (term 4)');
  expect(source.text('app/a')).toBe('one');
  expect(open()).toEqual([]);
  phases.set(ruleOf('kv', 'app/', 'dual', { term: 4 }));
  expect((await put('app/a', 'two')).status).toBe(200);
});

test('a term key that was set again with the same term, or deleted, stops no write', async () => {
  await putStored('app/a', 'one');
  source.set('_gw/term/app/', '3');
  expect((await putStored('app/a', 'two')).text).toBe('true');
  source.delete('_gw/term/app/');
  expect((await putStored('app/a', 'three')).text).toBe('true');
  expect(stored('app/a')).toBe('three');
});

test('the deletion of all keys sets the term keys again in the same transaction', async () => {
  phases.set(ruleOf('kv', '', 'dual', { term: 5 }));
  await putStored('app/a', 'one');
  const answer = await migrating.http.request('/v1/kv/?recurse', { method: 'DELETE' });
  expect(answer.text).toBe('true');
  await migrating.settled();
  expect(source.text('_gw/term/')).toBe('5');
  expect(stored('app/a')).toBeUndefined();
  const before = source.seen.length;
  expect((await putStored('app/b', 'two')).text).toBe('true');
  expect(source.seen.length).toBe(before + 1);
});

const denial = { status: 409, body: '{"Results":null,"Errors":[{"OpIndex":0,"What":"Permission denied"}]}' };

test.each([
  ['term keys sends transactions without them', '_gw/', denial, { txns: 3, lookUps: 0 }],
  [
    'transactions sends plain writes',
    '',
    { status: 403, body: 'Endpoint is blocked' },
    { txns: 1, lookUps: 2 },
  ],
])('a token that may not use %s, and the next time at once', async (_, denied, response, expected) => {
  const isTxn = ({ url, headers }: Seen): boolean =>
    url === '/v1/txn' && headers['x-consul-token'] === 'poor';
  source.bend = (seen) => (isTxn(seen) && seen.body.includes(denied) ? response : undefined);
  const options = { method: 'PUT', body: 'one', headers: { 'X-Consul-Token': 'poor' } };
  for (const key of ['a', 'b'])
    expect((await migrating.http.request(`/v1/kv/app/${key}`, options)).text).toBe('true');
  await migrating.settled();
  expect([stored('app/a'), stored('app/b')]).toEqual(['one', 'one']);
  expect(count('dual.writes plain')).toBe(2);
  const lookUps = source.seen.filter(({ method, url }) => method === 'GET' && url.startsWith('/v1/kv/app/'));
  expect({ txns: source.seen.filter(isTxn).length, lookUps: lookUps.length }).toEqual(expected);
});

test('writes of one key are made one after the other, and beside those of other keys', async () => {
  let atOnce = 0;
  let most = 0;
  const waiting: (() => void)[] = [];
  source.bend = ({ url, body }, res) => {
    if (url !== '/v1/txn' || !body.includes('app/')) return undefined;
    const key = body.includes('"app/same"') ? 'same' : 'other';
    if (key !== 'same' || body.includes('_gw/term/app/","Value"')) return undefined;
    atOnce += 1;
    most = Math.max(most, atOnce);
    waiting.push(() => {
      atOnce -= 1;
      source.index += 1;
      const termKey = { KV: { Key: '_gw/term/app/', CreateIndex: 1, ModifyIndex: 1 } };
      const kv = {
        Key: 'app/same',
        Flags: 0,
        LockIndex: 0,
        CreateIndex: source.index,
        ModifyIndex: source.index,
      };
      res.writeHead(200).end(JSON.stringify({ Results: [termKey, { KV: kv }], Errors: null }));
    });
    return 'handled';
  };
  await put('app/first', 'x');
  const writes = [put('app/same', '1'), put('app/same', '2'), put('app/same', '3')];
  expect((await put('app/other', 'beside')).text).toBe('true');
  for (const write of writes) {
    while (waiting.length === 0) await new Promise((resolve) => setImmediate(resolve));
    waiting.shift()?.();
    void write;
  }
  expect((await Promise.all(writes)).map(({ text }) => text)).toEqual(['true', 'true', 'true']);
  expect(most).toBe(1);
});

test('a paused write is routed by the new phase when the write pause is over', async () => {
  let release = (): void => {};
  const held = new Promise<void>((resolve) => {
    release = resolve;
  });
  let isHeld = true;
  let hasArrived = false;
  migrating.pauses = {
    pauseOf: () => {
      hasArrived = true;
      return isHeld ? held : undefined;
    },
  };
  const write = put('app/a', 'mine now');
  await until(() => hasArrived);
  expect(source.seen.length).toBe(0);
  isHeld = false;
  phases.set(ruleOf('kv', 'app/', 'cutover', { step: 2 }));
  release();
  expect((await write).text).toBe('true');
  expect(source.entries.has('app/a')).toBe(false);
  expect(stored('app/a')).toBe('mine now');
});

test('a transaction is one transaction at Consul, answers as such, and is stored here whole', async () => {
  await putStored('app/old', 'x');
  const set = (Key: string, text: string): object => ({
    KV: { Verb: 'set', Key, Value: Buffer.from(text).toString('base64') },
  });
  const body = JSON.stringify([
    set('app/a', 'one'),
    { KV: { Verb: 'delete', Key: 'app/old' } },
    set('app/a', 'two'),
  ]);
  const answer = await migrating.http.request('/v1/txn', { method: 'PUT', body });
  const { Results, Errors } = JSON.parse(answer.text) as {
    Results: { KV: { Key: string } }[];
    Errors: unknown;
  };
  await migrating.settled();
  expect([answer.status, Errors, Results.map(({ KV }) => KV.Key)]).toEqual([200, null, ['app/a', 'app/a']]);
  expect([stored('app/a'), stored('app/old')]).toEqual(['two', undefined]);
  const failing = JSON.stringify([
    set('app/b', 'x'),
    { KV: { Verb: 'cas', Key: 'app/a', Value: '', Index: 1 } },
  ]);
  const failed = await migrating.http.request('/v1/txn', { method: 'PUT', body: failing });
  expect([failed.status, failed.text]).toEqual([
    409,
    '{"Results":null,"Errors":[{"OpIndex":1,"What":"failed to set key \\"app/a\\", index is stale"}]}',
  ]);
  expect(stored('app/b')).toBeUndefined();
});

test('a cas with an index that this gateway showed has the index of Consul there', async () => {
  await putStored('app/a', 'one');
  phases.set(ruleOf('kv', 'app/', 'local-reads', { term: 3 }));
  await migrating.proved();
  const read = await migrating.http.request('/v1/kv/app/a?stale');
  expect(read.index).toBeGreaterThan(1e12);
  const cas = await migrating.http.request(`/v1/kv/app/a?cas=${read.index}`, { method: 'PUT', body: 'two' });
  expect(cas.text).toBe('true');
  const again = await migrating.http.request(`/v1/kv/app/a?cas=${read.index}`, {
    method: 'PUT',
    body: 'three',
  });
  expect(again.text).toBe('false');
  await migrating.settled();
  const shown = (await migrating.http.request('/v1/kv/app/a?stale')).index;
  const body = JSON.stringify([{ KV: { Verb: 'cas', Key: 'app/a', Value: 'NA==', Index: shown } }]);
  expect((await migrating.http.request('/v1/txn', { method: 'PUT', body })).status).toBe(200);
  await migrating.settled();
  expect(stored('app/a')).toBe('4');
});

test('a request counts as older than a step if it was routed before that', async () => {
  let answer = (): void => {};
  const asked = new Promise<void>((resolve) => {
    source.bend = ({ url }, res) => {
      if (!url.startsWith('/v1/kv/app/slow')) return undefined;
      answer = () => void res.writeHead(404, { 'X-Consul-Index': '5' }).end();
      resolve();
      return 'handled';
    };
  });
  const read = migrating.http.request('/v1/kv/app/slow');
  await asked;
  expect([
    migrating.requests.interceptor.older('kv', 'app/', 1),
    migrating.requests.interceptor.older('kv', 'app/', 2),
  ]).toEqual([0, 1]);
  answer();
  expect((await read).status).toBe(404);
  expect(migrating.requests.interceptor.older('kv', 'app/', 2)).toBe(0);
});

const large = 'l'.repeat(400_000);

test('a write that is too large for a transaction is sent under a lease, and refused once the term has risen', async () => {
  expect((await putStored('app/large', large)).text).toBe('true');
  expect(stored('app/large')).toBe(large);
  const reads = (): number =>
    source.seen.filter(({ method, url }) => method === 'GET' && url.includes('/_gw/term/')).length;
  expect(reads()).toBeGreaterThan(0);
  source.set('_gw/term/app/', '4');
  await new Promise((resolve) => setTimeout(resolve, leaseMs));
  const refused = await putStored('app/large', `${large}2`);
  expect([refused.status, refused.text.includes('made a step (term 4)')]).toEqual([500, true]);
  expect(source.text('app/large')).toBe(large);
  expect(open()).toEqual([]);
});

test('a write that outlives its lease because the gateway was paused is not acknowledged after a cutover', async () => {
  await put('app/large', large);
  source.bend = ({ method, url }) => {
    if (method !== 'PUT' || url !== '/v1/kv/app/large') return undefined;
    // The gateway is paused meanwhile: the term key is raised, and the lease expires.
    source.set('_gw/term/app/', '4');
    passMs += leaseMs + 1;
    return undefined;
  };
  const late = await put('app/large', `${large}2`);
  expect([late.status, late.text.includes('made a step (term 4)')]).toEqual([500, true]);
  expect(stored('app/large')).not.toBe(`${large}2`);
  source.bend = () => undefined;
});

test('a write that outlives its lease is acknowledged if the term has not risen', async () => {
  await putStored('app/large', large);
  source.bend = ({ method }) => {
    if (method === 'PUT') passMs += leaseMs + 1;
    return undefined;
  };
  expect((await putStored('app/large', `${large}2`)).text).toBe('true');
  expect(stored('app/large')).toBe(`${large}2`);
});

test.each([
  ['a PUT', 'PUT', '/v1/kv/app/a?cas=1', 'new'],
  ['a DELETE', 'DELETE', '/v1/kv/app/a?cas=1', ''],
  ...['cas', 'delete-cas', 'check-index'].map((Verb) => {
    const operations = [{ KV: { Verb, Key: 'app/a', Index: 1 } }, { KV: { Verb: 'set', Key: 'app/b' } }];
    return [`a transaction with ${Verb}`, 'PUT', '/v1/txn', JSON.stringify(operations)];
  }),
])(
  'in local-reads %s whose index Consul refuses repairs the key, and is not sent again',
  async (_, method, path, body) => {
    phases.set(ruleOf('kv', 'app/', 'local-reads', { term: 3 }));
    await put('app/a', 'old');
    const index = source.set('app/a', 'at the source');
    const { status, text } = await migrating.http.request(path, { method, body });
    expect(status === 409 || text === 'false').toBe(true);
    await migrating.settled();
    expect([stored('app/a'), migrating.gateway.view.get(Kind.kv, 'app/a')?.stamp]).toEqual([
      'at the source',
      index,
    ]);
    expect([source.text('app/a'), source.text('app/b')]).toEqual(['at the source', undefined]);
  },
);
