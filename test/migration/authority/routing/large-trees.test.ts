import { text } from 'node:stream/consumers';
import { expect, jest, test } from '@jest/globals';
import { unrestricted } from '../../../../compat/acl/access-control.ts';
import { readTree } from '../../../../compat/routes/kv-lists.ts';
import { kvRoutes } from '../../../../compat/routes/kv.ts';
import { absentBelow, askedBelow, relay } from '../../../../migration/authority/dual-write/relay.ts';
import { ListMerge } from '../../../../migration/authority/routing/merge-list.ts';
import { ownReplyOf } from '../../../../migration/authority/routing/replies.ts';
import { concatInSlices } from '../../../../migration/ports/slices.ts';
import { put } from '../../../node/machine.ts';
import { FakePhases, LiveGateway, ruleOf } from '../../../support/live-gateway.ts';
import { apiRequest, StateFixture } from '../../../support/state.ts';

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
  const result = await work(() => (count += 1)).finally(() => clearImmediate(next));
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
        return { body, indexHere: merge.indexHere };
      },
      (turn) => here.step(put(`t/4/later-${turn}`, 'later')),
    );
    expect(result.body === expected.body).toBe(true);
    expect(result.indexHere).toBe(here.evaluate(kvRoutes, `/v1/kv/${keys.at(-1)}`).index);
    expect(mostInATurn).toBeLessThan(800);
  },
);

test('the keys of a deleted tree are found page by page, without those that are written later', async () => {
  const gateway = new LiveGateway();
  filled(() => 'x', gateway.state);
  const { result, mostInATurn } = await inTurns(
    (count) =>
      absentBelow(gateway, 't/', 7, (key) => {
        count();
        return isHere(key);
      }),
    (turn) => gateway.state.step(put(`t/9/${turn}`, 'later')),
  );
  expect(result.map(({ key }) => key)).toEqual(keys.filter((key) => !isHere(key)).toSorted());
  expect(mostInATurn).toBeLessThanOrEqual(500);
});

test('the deletion of a tree is relayed without a look at each key, and not at all after a move below it', async () => {
  const gateway = new LiveGateway();
  filled(() => 'x', gateway.state);
  const asked = [ruleOf('kv', 't/', 'dual')];
  const phases = new FakePhases(ruleOf('kv', '', 'passthrough'), ...asked);
  const records = await absentBelow(gateway, 't/', 7, () => false);
  const [ofKey, propose] = [jest.spyOn(phases, 'ofKey'), jest.spyOn(gateway, 'propose')];
  await relay(gateway, phases, records, askedBelow(phases, ['t/'], asked));
  expect([ofKey.mock.calls.length, propose.mock.calls.length]).toEqual([1, 16]);
  phases.set(...phases.rules, ruleOf('kv', 't/4/', 'dual', { term: 9 }));
  expect(await relay(gateway, phases, records, askedBelow(phases, ['t/'], asked))).toContain('moved on');
});

test('a list that waited at the source is answered here in pieces', async () => {
  const gateway = new LiveGateway();
  const state = filled(() => 'x', gateway.state);
  const { body } = state.evaluate(kvRoutes, '/v1/kv/t/?recurse');
  const read = readTree({ caller: unrestricted, prefix: 't/', pretty: false });
  const { result } = await inTurns(
    () => ownReplyOf(read, gateway),
    (turn) => state.step(put(`t/9/${turn}`, 'later')),
  );
  expect((await text(result.body as AsyncIterable<Uint8Array>)) === body).toBe(true);
  expect(state.evaluate(kvRoutes, '/v1/kv/t/9/16').status).toBe(200);
});

test('a long body is put together a megabyte in a turn', async () => {
  const chunks = Array.from({ length: 64 }, (_, nth) => Buffer.alloc(64 * 1024, nth));
  let turns = 0;
  const { result } = await inTurns(
    () => concatInSlices(chunks),
    (turn) => (turns = turn),
  );
  expect(result.equals(Buffer.concat(chunks))).toBe(true);
  expect(turns).toBe(4);
});
