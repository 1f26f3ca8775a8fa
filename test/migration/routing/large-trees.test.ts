import { text } from 'node:stream/consumers';
import { expect, test } from '@jest/globals';
import { kvRoutes } from '../../../compat/routes/kv/kv.ts';
import { deleteInParts, relay } from '../../../migration/dual-write/relay.ts';
import { ListMerge } from '../../../migration/routing/merge-list.ts';
import { ownReplyOf } from '../../../migration/routing/replies.ts';
import { localKeyNames } from '../../../migration/ports/local-keys.ts';
import { kvRecord } from '../../../migration/consul/rules/kv-record.ts';
import { put } from '../../node/machine.ts';
import { withShortSlices } from '../../support/counting-scheduler.ts';
import { FakePhases, LiveGateway, ruleOf } from '../../support/live-gateway.ts';
import { apiRequest, StateFixture } from '../../support/state.ts';
import { must } from '../../../src/kernel/assert.ts';
import { defaultReadOptions } from '../../../compat/wire/read-options.ts';

const keys = Array.from({ length: 4000 }, (_, nth) => `t/${nth % 5}/${'long-name-'.repeat(8)}${nth}`);
const isHere = (key: string): boolean => /^t\/[14]|^t\/2.*7$/.test(key);

function filled(valueOf: (key: string) => string, state = new StateFixture()): StateFixture {
  for (const key of keys) state.step(put(key, valueOf(key)));
  return state;
}

/** Runs a work that calls `count` for each key, and `between` in each turn of the event loop. */
async function inTurns<T>(
  work: (count: () => void) => Promise<T>,
  between: (turn: number) => void,
): Promise<{ readonly result: T; readonly mostInATurn: number }> {
  const counts: number[] = [];
  let count = 0;
  let next = setImmediate(function turn() {
    between(counts.push(count));
    count = 0;
    next = setImmediate(turn);
  });
  const result = await withShortSlices(() => work(() => (count += 1))).finally(() => clearImmediate(next));
  return { result, mostInATurn: Math.max(count, ...counts) };
}

test.each(['recurse', 'recurse&pretty', 'keys', 'keys&separator=/'])(
  '?%s over both sides is merged in slices, and is the list of one store with those keys',
  async (query) => {
    const url = `/v1/kv/t/?${query}`;
    const here = filled(() => 'here');
    const source = Buffer.from(filled(() => 'source').evaluate(kvRoutes, url.replace(/&.*/, '')).body);
    const expected = filled((key) => (isHere(key) ? 'here' : 'source')).evaluate(kvRoutes, url);
    const { result, mostInATurn } = await inTurns(
      async (count) => {
        const merge = new ListMerge({ ...apiRequest('GET', url), rest: 't/' }, (key) => {
          count();
          return isHere(key);
        });
        const body = await text(merge.body([source], here.store, new AbortController().signal));
        return { body, gatewayIndex: merge.gatewayIndex };
      },
      (turn) => here.step(put(`t/4/later-${turn}`, 'later')),
    );
    expect(result.body === expected.body).toBe(true);
    expect(result.gatewayIndex).toBe(here.evaluate(kvRoutes, `/v1/kv/${keys.at(-1)}`).index);
    expect(mostInATurn).toBeLessThan(keys.length / 4);
  },
);

test('a deleted tree is stored in small parts while it is read, without the keys that are written later', async () => {
  const gateway = new LiveGateway();
  filled(() => 'x', gateway.state);
  const deleted: string[] = [];
  let found = 0;
  const keep = (key: string): boolean => {
    if (!isHere(key)) found += 1;
    return isHere(key);
  };
  const context = { gateway, phases: new FakePhases() };
  const { last } = await deleteInParts(context, { prefixes: ['t/'], index: 7, keep }, async (part) => {
    expect(part).toHaveLength(64);
    expect(found - deleted.length).toBeLessThan(800);
    await gateway.propose(put(`t/9/${found}`, 'later'));
    deleted.push(...part.map(({ key }) => key));
    return undefined;
  });
  expect([...deleted, ...last.map(({ key }) => key)]).toEqual(keys.filter((key) => !isHere(key)).toSorted());
});

test.each([
  ['made a step', (phases: FakePhases) => phases.set(ruleOf('kv', 't/', 'dual', { term: 9 }))],
  ['restored', (phases: FakePhases) => Object.assign(phases, { source: { ...phases.source, timeline: 1 } })],
])('no further part of a deleted tree is stored after "%s"', async (why, happen) => {
  const gateway = new LiveGateway();
  const phases = new FakePhases(ruleOf('kv', 't/', 'dual'));
  const asked = [...phases.rules];
  const entry = {
    value: Buffer.from('x'),
    flags: 0n,
    session: '',
    lockIndex: 0,
    createIndex: 1,
    modifyIndex: 1,
  };
  await relay(
    gateway,
    phases,
    keys.map((key) => kvRecord({ ...entry, key })),
    asked,
  );
  const trees = { prefixes: ['t/'], index: 7, keep: () => false };
  const { problem } = await deleteInParts({ gateway, phases }, trees, (part) =>
    relay(gateway, phases, part, asked).finally(() => happen(phases)),
  );
  expect(problem).toContain(why);
  expect(await localKeyNames(gateway.view, 't/')).toHaveLength(keys.length - 64);
});

test('a list that waited at Consul is answered here in pieces', async () => {
  const gateway = new LiveGateway();
  const state = filled(() => 'x', gateway.state);
  const { body } = state.evaluate(kvRoutes, '/v1/kv/t/?recurse');
  const request = { ...apiRequest('GET', '/v1/kv/t/?recurse'), rest: 't/' };
  const read = { request, route: must(kvRoutes[0]), context: state.context, options: defaultReadOptions };
  const { result } = await inTurns(
    () => ownReplyOf(read, gateway),
    (turn) => state.step(put(`t/9/${turn}`, 'later')),
  );
  expect((await text(result.body as AsyncIterable<Uint8Array>)) === body).toBe(true);
  expect(state.evaluate(kvRoutes, '/v1/kv/t/9/4').status).toBe(200);
});
