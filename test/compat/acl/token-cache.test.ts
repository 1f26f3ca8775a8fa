import { beforeEach, expect, test } from '@jest/globals';
import type { Resolution } from '../../../compat/acl/access-control.ts';
import type { DownPolicy } from '../../../compat/acl/acl-settings.ts';
import { TokenCache, type TokenCacheOptions, type TokenStore } from '../../../compat/acl/token-cache.ts';
import type { Grants, PolicyRecord, TokenRecord } from '../../../compat/acl/token-record.ts';

const plain: TokenRecord = {
  accessorId: 'a1',
  policies: ['p1'],
  roles: [],
  serviceIdentities: [],
  nodeIdentities: [],
  templatedPolicies: [],
  expiresMs: undefined,
  legacyRules: undefined,
};

const store = {
  tokens: new Map<string, TokenRecord>(),
  policies: new Map<string, PolicyRecord>(),
  isDown: false,
  keyListPolicy: false,
  /** Settles nothing: a store that takes the question and never answers. */
  hangs: false,
  questions: [] as string[],
};

let nowMs = 0;
let endPatience = (): void => {};

function answer<T>(question: string, value: T | undefined): Promise<T | null> {
  store.questions.push(question);
  if (store.hangs) return new Promise(() => {});
  return store.isDown ? Promise.reject(new Error('no route to the source')) : Promise.resolve(value ?? null);
}

const reader: TokenStore = {
  token: (secret) => answer(`token ${secret}`, store.tokens.get(secret)),
  policy: (id) => answer(`policy ${id}`, store.policies.get(id)),
  role: (id) => answer<Grants>(`role ${id}`, undefined),
  keyListPolicy: () => Promise.resolve(store.keyListPolicy),
};

function cacheWith(downPolicy: DownPolicy, from: TokenCacheOptions['store'] = reader): TokenCache {
  return new TokenCache({
    store: from,
    datacenter: 'dc1',
    defaultPolicy: 'deny',
    keyListPolicy: false,
    tokenTtlMs: 30_000,
    policyTtlMs: 30_000,
    roleTtlMs: 30_000,
    downPolicy,
    monoMs: () => nowMs,
    expiryClockMs: () => nowMs,
    sleep: (_, signal) =>
      new Promise((resolve) => {
        endPatience = resolve;
        signal.addEventListener('abort', () => resolve());
      }),
  });
}

function mayRead(resolution: Resolution): boolean {
  return resolution.kind === 'caller' && resolution.caller.permissions.allows('key', 'a', 'read');
}

beforeEach(() => {
  nowMs = 1;
  store.isDown = false;
  store.keyListPolicy = false;
  store.hangs = false;
  store.questions = [];
  store.tokens = new Map([['s1', plain]]);
  store.policies = new Map([['p1', { id: 'p1', rules: 'key "a" { policy = "read" }', datacenters: [] }]]);
});

test('requests that come at once with one token ask the store once', async () => {
  const cache = cacheWith('extend-cache');
  const all = await Promise.all([cache.resolve('s1'), cache.resolve('s1'), cache.resolve('s1')]);
  expect(all.map(mayRead)).toEqual([true, true, true]);
  expect(store.questions).toEqual(['token s1', 'policy p1']);
});

test('a right that is taken away counts until the time to live is over, and no longer', async () => {
  const cache = cacheWith('extend-cache');
  await cache.resolve('s1');
  store.policies.set('p1', { id: 'p1', rules: '', datacenters: [] });
  nowMs += 29_999;
  expect(mayRead(await cache.resolve('s1'))).toBe(true);
  nowMs += 1;
  expect(mayRead(await cache.resolve('s1'))).toBe(false);
});

test('a policy that other tokens have, too, counts for one time to live, not for one more with each token', async () => {
  const cache = cacheWith('extend-cache');
  store.tokens.set('s2', plain);
  await cache.resolve('s1');
  nowMs += 20_000;
  store.policies.set('p1', { id: 'p1', rules: '', datacenters: [] });
  expect(mayRead(await cache.resolve('s2'))).toBe(true);
  nowMs += 10_000;
  expect(mayRead(await cache.resolve('s2'))).toBe(false);
});

test('a token that was made a moment after it was refused works within a second', async () => {
  const cache = cacheWith('extend-cache');
  expect(await cache.resolve('new')).toEqual({ kind: 'refused', message: 'ACL not found' });
  store.tokens.set('new', plain);
  nowMs += 1000;
  expect(mayRead(await cache.resolve('new'))).toBe(true);
});

test('an expired token is refused at once, also while the store is silent', async () => {
  store.tokens.set('s1', { ...plain, expiresMs: 5000 });
  const cache = cacheWith('extend-cache');
  expect(mayRead(await cache.resolve('s1'))).toBe(true);
  store.isDown = true;
  nowMs = 5000;
  expect(await cache.resolve('s1')).toEqual({ kind: 'refused', message: 'ACL not found' });
});

test.each([
  ['extend-cache', true],
  ['async-cache', true],
  ['allow', true],
  ['deny', false],
] as const)('while the store is silent, %s decides about a known token', async (downPolicy, allowed) => {
  const cache = cacheWith(downPolicy);
  await cache.resolve('s1');
  store.isDown = true;
  nowMs += 60_000;
  expect(mayRead(await cache.resolve('s1'))).toBe(allowed);
});

test('as in Consul, the down policy allow does not open the ACLs', async () => {
  store.isDown = true;
  const resolved = await cacheWith('allow').resolve('made-up');
  expect(mayRead(resolved)).toBe(true);
  expect(resolved.kind === 'caller' && resolved.caller.permissions.allowsPlain('acl', 'read')).toBe(false);
});

test('a token that was never seen is not refused while the store is silent: nobody knows what it may do', async () => {
  store.isDown = true;
  const resolution = await cacheWith('extend-cache').resolve('s1');
  expect(resolution).toEqual({ kind: 'unavailable', message: 'no route to the source' });
});

test.each<DownPolicy>(['extend-cache', 'async-cache'])(
  'with %s, a store that could not tell permissions is asked again at once, and the old permissions are gone',
  async (downPolicy) => {
    let told: Resolution | undefined;
    const token: TokenCacheOptions['store']['token'] = async (secret) => told ?? reader.token(secret);
    const cache = cacheWith(downPolicy, { ...reader, token });
    expect(mayRead(await cache.resolve('s1'))).toBe(true);
    nowMs += 60_000;
    told = { kind: 'unavailable', message: 'beyond acl.max_stale' };
    await cache.resolve('s1');
    await new Promise(setImmediate);
    [told, store.isDown] = [undefined, true];
    expect((await cache.resolve('s1')).kind).toBe('unavailable');
    store.isDown = false;
    expect(mayRead(await cache.resolve('s1'))).toBe(true);
  },
);

test('an outage of the store does not prolong the refusal of a token that was created meanwhile', async () => {
  const cache = cacheWith('extend-cache');
  expect((await cache.resolve('new')).kind).toBe('refused');
  nowMs += 2000;
  store.isDown = true;
  expect((await cache.resolve('new')).kind).toBe('refused');
  store.isDown = false;
  store.tokens.set('new', plain);
  // The first request after an outage does not wait for the store.
  await cache.resolve('new');
  await new Promise(setImmediate);
  expect(mayRead(await cache.resolve('new'))).toBe(true);
});

test('a policy that cannot be read withholds all permissions: it may be the one that denies', async () => {
  store.tokens.set('s1', { ...plain, policies: ['p1', 'p2'] });
  store.policies.set('p2', { id: 'p2', rules: 'key "a" { policy = ', datacenters: [] });
  expect((await cacheWith('extend-cache').resolve('s1')).kind).toBe('unavailable');
});

test('a policy of another datacenter grants nothing here', async () => {
  store.policies.set('p1', { id: 'p1', rules: 'key "a" { policy = "read" }', datacenters: ['dc2'] });
  expect(mayRead(await cacheWith('extend-cache').resolve('s1'))).toBe(false);
});

test('a store that hangs costs known tokens one wait, not one for each request', async () => {
  const cache = cacheWith('extend-cache');
  await cache.resolve('s1');
  store.hangs = true;
  nowMs += 60_000;
  const first = cache.resolve('s1');
  expect(first).toBeInstanceOf(Promise);
  endPatience();
  expect(mayRead(await first)).toBe(true);
  expect(mayRead(cache.resolve('s1') as Resolution)).toBe(true);
});

test('a silent store is asked once in each time to live about a known token', async () => {
  const cache = cacheWith('extend-cache');
  await cache.resolve('s1');
  store.isDown = true;
  nowMs += 60_000;
  await cache.resolve('s1');
  const { length } = store.questions;
  nowMs += 29_000;
  await cache.resolve('s1');
  expect(store.questions).toHaveLength(length);
});

test('where the store wants it, lists of keys take the right to list', async () => {
  store.keyListPolicy = true;
  store.policies.set('p1', {
    id: 'p1',
    datacenters: [],
    rules: 'key_prefix "a/" { policy = "read" } key_prefix "b/" { policy = "list" }',
  });
  const resolution = await cacheWith('extend-cache').resolve('s1');
  const lists = (prefix: string): boolean =>
    resolution.kind === 'caller' && resolution.caller.permissions.allowsKeyList(prefix);
  expect([lists('a/'), lists('b/')]).toEqual([false, true]);
});

test('policies that were read long ago make room for others', async () => {
  const cache = cacheWith('extend-cache');
  const policies = Array.from({ length: 50_001 }, (_, i) => `many-${i}`);
  for (const id of policies) store.policies.set(id, { id, rules: '', datacenters: [] });
  store.tokens.set('many', { ...plain, policies });
  await cache.resolve('many');
  store.questions.length = 0;
  for (const [secret, id] of [
    ['first', 'many-0'],
    ['last', 'many-50000'],
  ] as const) {
    store.tokens.set(secret, { ...plain, policies: [id] });
    await cache.resolve(secret);
  }
  expect(store.questions).toEqual(['token first', 'policy many-0', 'token last']);
});

test('a stored policy that Consul would refuse is read strictly, and named until it is corrected', async () => {
  const cache = cacheWith('extend-cache');
  const policy = { id: 'p1', name: 'twice', datacenters: [] };
  store.policies.set('p1', { ...policy, rules: 'key "a" { policy = "deny" policy = "read" }' });
  expect(await cache.resolve('s1')).toMatchObject({ kind: 'caller' });
  expect(mayRead(await cache.resolve('s1'))).toBe(false);
  expect(cache.policyWarnings()).toEqual([
    { text: expect.stringContaining('policy "twice"'), isInvalid: true },
  ]);
  store.policies.set('p1', { ...policy, rules: 'key "a" { policy = "read" }' });
  nowMs += 30_000;
  expect(mayRead(await cache.resolve('s1'))).toBe(true);
  expect(cache.policyWarnings()).toEqual([]);
});

test('a changed policy is read again at once by its tokens, and what has changed no longer counts while the store is down', async () => {
  store.tokens.set('s', plain);
  const cache = cacheWith('extend-cache');
  const first = await cache.resolve('s');
  cache.expire('another');
  expect(cache.resolve('s')).toBe(first);
  cache.expire('p1');
  store.questions = [];
  await cache.resolve('s');
  expect(store.questions).toEqual(['token s', 'policy p1']);
  cache.expire('a1');
  store.isDown = true;
  expect(await cache.resolve('s')).toMatchObject({ kind: 'unavailable' });
});

test('a token that is deleted during its look-up is not kept', async () => {
  const cache = cacheWith('extend-cache');
  const before = cache.resolve('s1');
  store.tokens.delete('s1');
  cache.expire('a1');
  await before;
  expect(await cache.resolve('s1')).toMatchObject({ kind: 'refused' });
});

test('a token that is deleted while its look-up hangs does not get its last result', async () => {
  const cache = cacheWith('extend-cache');
  await cache.resolve('s1');
  [nowMs, store.hangs] = [60_000, true];
  const asked = cache.resolve('s1');
  cache.expire('a1');
  endPatience();
  expect(await Promise.race([asked, new Promise((resolve) => setImmediate(resolve, 'waits'))])).toBe('waits');
});

test('a crowd of new tokens is looked up 16 at a time, and neither a priority request nor a known token waits behind it', async () => {
  const cache = cacheWith('extend-cache');
  store.tokens.set('known', plain);
  await cache.resolve('known');
  nowMs += 31_000;
  [store.hangs, store.questions] = [true, []];
  for (let n = 0; n < 1000; n++) void cache.resolve(`new-${n}`, 'host');
  expect(store.questions).toHaveLength(16);
  void cache.resolve('new-999');
  void cache.resolve('known', 'host');
  expect(store.questions.slice(16)).toEqual(['token new-999', 'token known']);
});

test('every token of such a crowd gets its result, also from a store that is down', async () => {
  const cache = cacheWith('extend-cache');
  const kinds = async (): Promise<ReadonlySet<string>> => {
    const all = Array.from({ length: 100 }, async (_, n) => cache.resolve(`${store.isDown}-${n}`, 'host'));
    return new Set((await Promise.all(all)).map(({ kind }) => kind));
  };
  expect(await kinds()).toEqual(new Set(['refused']));
  store.isDown = true;
  expect(await kinds()).toEqual(new Set(['unavailable']));
});

test('the queue of new tokens is fair among hosts, and requests with one token go on in their order', async () => {
  const cache = cacheWith('extend-cache');
  const ended: string[] = [];
  const ask = async (name: string, secret: string, host?: string): Promise<void> => {
    await cache.resolve(secret, host);
    ended.push(name);
  };
  await Promise.all([
    ...Array.from({ length: 200 }, (_, n) => ask('flood', `flood-${n}`, 'busy')),
    ask('other host', 'other', 'quiet'),
    ask('first write', 's1', 'busy'),
    ask('renewal', 's1'),
    ask('second write', 's1', 'busy'),
  ]);
  expect(ended.indexOf('other host')).toBeLessThan(50);
  expect(ended.filter((name) => /write|renewal/.test(name))).toEqual([
    'first write',
    'renewal',
    'second write',
  ]);
});

test('a new token that finds no turn is refused, whatever the down policy', async () => {
  const cache = cacheWith('allow');
  store.hangs = true;
  for (let n = 0; n < 16; n++) void cache.resolve(`new-${n}`, 'host');
  const last = cache.resolve('last', 'host');
  endPatience();
  expect(await last).toMatchObject({ kind: 'unavailable' });
});
