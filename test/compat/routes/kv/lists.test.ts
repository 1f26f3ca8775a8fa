import { expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { unrestricted, callerWith, type Caller } from '../../../../compat/acl/access-control.ts';
import { authorizerOf } from '../../../../compat/acl/authorizer.ts';
import { parseRules } from '../../../../compat/acl/rules.ts';
import { kvRoutes } from '../../../../compat/routes/kv/kv.ts';
import type { Answer, Reply } from '../../../../compat/wire/http.ts';
import { wholeAnswer } from '../../../../compat/wire/take-answer.ts';
import { put } from '../../../node/machine.ts';
import { apiRequest, StateFixture } from '../../../support/state.ts';

function ask(state: StateFixture, url: string, caller: Caller = unrestricted): Answer | Reply {
  const request = apiRequest('GET', url);
  const result = kvRoutes[0]?.methods.GET?.(
    { ...request, rest: request.path.slice('/v1/kv/'.length), caller },
    state.context,
  );
  if (result?.kind === 'read') return wholeAnswer(result.evaluate(state.store, new Set()));
  return result as Reply;
}

const nextOf = (answer: Answer | Reply): string | undefined =>
  /^<(.*)>; rel="next"$/.exec(answer.headers?.['Link'] ?? '')?.[1];
const itemsOf = ({ status, body }: Answer | Reply): unknown[] =>
  status === 404 ? [] : (JSON.parse(String(body)) as unknown[]);

function callerFor(text: string): Caller {
  const rules = parseRules(text);
  if (!rules.ok) throw new Error(rules.error);
  return callerWith(authorizerOf([rules.value], 'deny'), 'a1');
}

test('the parts of a list are together the list at the index of the first, whatever is written between them', async () => {
  const key = fc.constantFrom(
    'a',
    'app',
    'app/',
    'app/a',
    'app/b/',
    'app/b/1',
    'app/b/2',
    'app/b-',
    'app/c/d/e',
    'app/é%?',
    'b',
  );
  const write = fc.record({ key, value: fc.option(fc.constantFrom('1', '2')) });
  const kinds = ['recurse', 'keys', 'keys&separator=/', 'recurse&pretty'] as const;
  const callers = [
    unrestricted,
    callerFor('key_prefix "app/" { policy = "read" } key "app/b/1" { policy = "deny" }'),
  ];
  await fc.assert(
    fc.property(
      fc.array(write, { maxLength: 12 }),
      fc.array(write, { maxLength: 12 }),
      ...([
        fc.constantFrom(...kinds),
        fc.constantFrom('app/', 'app/b'),
        fc.integer({ min: 1, max: 4 }),
        fc.constantFrom(...callers),
      ] as const),
      (before, between, kind, prefix, limit, caller) => {
        const state = new StateFixture();
        const step = (one: (typeof before)[number] | undefined): void => {
          if (one === undefined) return;
          state.step(one.value === null ? { kind: 'kv-delete', key: one.key } : put(one.key, one.value));
        };
        before.forEach(step);
        const whole = itemsOf(ask(state, `/v1/kv/${prefix}?${kind}`, caller));
        const parts: unknown[] = [];
        const indexes = new Set<unknown>();
        const later = [...between];
        for (let url: string | undefined = `/v1/kv/${prefix}?${kind}&limit=${limit}`; url !== undefined;) {
          const part = ask(state, url, caller);
          const items = itemsOf(part);
          expect(items.length).toBeLessThanOrEqual(limit);
          parts.push(...items);
          indexes.add((part as Answer).index);
          url = nextOf(part);
          if (url !== undefined) expect(items).toHaveLength(limit);
          step(later.shift());
          step(later.shift());
        }
        expect(parts).toEqual(whole);
        expect(indexes.size).toBe(1);
      },
    ),
    { numRuns: 400 },
  );
});

test('a list whose reading fails in the middle leaves no snapshot open, which would keep rows for it', () => {
  const state = new StateFixture();
  for (const key of ['a', 'b']) state.step(put(key, '1'));
  let open = 0;
  const take = state.store.snapshot.bind(state.store);
  state.store.snapshot = (range) => {
    open += 1;
    return Object.assign(take(range), { close: () => void (open -= 1) });
  };
  state.store.range = () => {
    throw new Error('the disk failed');
  };
  for (const kind of ['recurse', 'keys', 'keys&separator=/']) {
    expect(() => ask(state, `/v1/kv/?${kind}`)).toThrow('the disk failed');
    expect(open).toBe(0);
  }
});

test('without the index a client goes on in the list as it is now', () => {
  const state = new StateFixture();
  for (const key of ['a', 'b', 'c']) state.step(put(key, '1'));
  expect(itemsOf(ask(state, '/v1/kv/?keys&limit=2'))).toEqual(['a', 'b']);
  state.step(put('b2', '1'));
  expect(itemsOf(ask(state, '/v1/kv/?keys&limit=2&after=b'))).toEqual(['b2', 'c']);
  expect(itemsOf(ask(state, '/v1/kv/?keys&after=c'))).toEqual([]);
});

test('an index that is not kept is refused, with what to do', () => {
  const state = new StateFixture();
  state.step(put('a', '1'));
  state.step(put('b', '1'));
  const { status, body } = ask(state, '/v1/kv/?keys&limit=1&after=a&at=5');
  expect([status, body]).toEqual([410, expect.stringContaining('begin it anew')]);
  // That of the present is always there.
  const index = Number((ask(state, '/v1/kv/?keys') as Answer).index);
  expect(itemsOf(ask(state, `/v1/kv/?keys&limit=1&after=a&at=${index}`))).toEqual(['b']);
});

test('the next address keeps the rest of the request, but no token', () => {
  const state = new StateFixture();
  for (const key of ['a/ b/1', 'a/ b/2']) state.step(put(key, '1'));
  const next = nextOf(ask(state, '/v1/kv/a/%20b/?recurse&stale&token=secret&limit=1'));
  expect(next).toMatch(/^\/v1\/kv\/a\/%20b\/\?recurse&stale&limit=1&after=a%2F%20b%2F1&at=\d+$/);
});

test.each([
  ['limit=0', 'Invalid limit'],
  ['limit=x', 'Invalid limit'],
  ['limit=1&at=1.795369296535e+15', 'all its digits'],
  ['limit=1&index=5', 'cannot be waited for'],
])('GET ?recurse&%s is refused with a word', (query, words) => {
  const { status, body } = ask(new StateFixture(), `/v1/kv/?recurse&${query}`);
  expect([status, body]).toEqual([400, expect.stringContaining(words)]);
});
