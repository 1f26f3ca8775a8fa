import { wholeAnswer } from '../../../compat/wire/take-answer.ts';
import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { kvRoutes } from '../../../compat/routes/kv/kv.ts';
import { type LiveQueries, type SharedAnswer } from '../../../compat/watch/live-queries.ts';
import type { Read } from '../../../compat/wire/http.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Command } from '../../../src/state/command.ts';
import { Machine, put } from '../../node/machine.ts';
import { countingScheduler } from '../../support/counting-scheduler.ts';
import { answerNow, liveQueriesOf, waitAbove } from '../../support/live-queries.ts';
import { apiRequest } from '../../support/state.ts';

/** The read that the KV route returns for a URL. */
function kvRead(url: string): Read {
  const request = apiRequest('GET', url);
  const route = kvRoutes.find(({ path }) => request.path.startsWith(path));
  const result = route?.methods.GET?.(
    { ...request, rest: request.path.slice(route.path.length) },
    {} as never,
  );
  if (result?.kind !== 'read') throw new Error(`${url} is not a read`);
  return result;
}

class Watched {
  readonly machine = new Machine();
  readonly live: LiveQueries;
  readonly defects: unknown[] = [];

  constructor(memoBytesMax = 1024 * 1024) {
    this.live = liveQueriesOf(this.machine.store, {
      memoBytesMax,
      onDefect: (error) => this.defects.push(error),
    });
  }

  step(command: Command): void {
    this.live.touch(this.machine.step(command).touched);
  }

  /** Waits for an index above the current one. `got` collects the answers. */
  watch(read: Read): { readonly got: SharedAnswer[]; cancel(): void; expire(): void } {
    const got: SharedAnswer[] = [];
    const { index } = answerNow(this.live, read).answer;
    return { got, ...waitAbove(this.live, read, index, (shared) => got.push(shared)) };
  }
}

type Shown = readonly [status: number, body: string];

function shown({ status, body }: SharedAnswer['answer']): Shown {
  return [status, typeof body === 'string' ? body : Buffer.from(body).toString()];
}

/** The answer of a new evaluation, without the memo. */
function evaluated(watched: Watched, read: Read): SharedAnswer['answer'] {
  return wholeAnswer(read.evaluate(watched.machine.store, new Set()));
}

const keys = ['a', 'a/b', 'a/b/c', 'a/bc', 'b', 'b/\u{1f600}', '\u{1f600}'] as const;
const prefixes = ['', 'a', 'a/', 'a/b', 'b/', 'none/', '\u{1f600}'] as const;

/** A query, and the keys on which its result depends. */
interface Query {
  readonly url: string;
  readonly key?: string;
  readonly prefix?: string;
}

function covers({ key, prefix }: Query, changed: string): boolean {
  return key === undefined ? changed.startsWith(prefix ?? '') : changed === key;
}

/**
 * A query for a prefix without keys also depends on the keys that begin with the longest part of it that any key
 * has.
 */
function widened({ machine: { store } }: Watched, query: Query): Query {
  const { prefix = '' } = query;
  const rows = [...store.range(Kind.kv, '', undefined)];
  if (query.key !== undefined || rows.some(({ key }) => key.startsWith(prefix))) return query;
  const held = rows.filter(({ value }) => value !== null);
  let part = prefix;
  while (part !== '' && !held.some(({ key }) => key.startsWith(part)))
    part = Array.from(part).slice(0, -1).join('');
  return { ...query, prefix: part };
}

const query: fc.Arbitrary<Query> = fc.oneof(
  fc
    .tuple(fc.constantFrom(...keys, 'missing'), fc.constantFrom('', '?raw'))
    .map(([key, how]) => ({ url: `/v1/kv/${encodeURIComponent(key)}${how}`, key })),
  fc
    .tuple(fc.constantFrom(...prefixes), fc.constantFrom('?recurse', '?keys', '?keys&separator=/'))
    .map(([prefix, how]) => ({ url: `/v1/kv/${encodeURIComponent(prefix)}${how}`, prefix })),
);

const change: fc.Arbitrary<Command> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.tuple(fc.constantFrom(...keys), fc.constantFrom('1', '2')).map(([key, v]) => put(key, v)),
  },
  { weight: 2, arbitrary: fc.constantFrom(...keys).map((key): Command => ({ kind: 'kv-delete', key })) },
  {
    weight: 1,
    arbitrary: fc.constantFrom(...prefixes).map((prefix): Command => ({ kind: 'kv-delete-tree', prefix })),
  },
);

type Step =
  | { readonly do: 'change'; readonly command: Command }
  | { readonly do: 'watch'; readonly query: Query }
  | { readonly do: 'read'; readonly query: Query }
  | { readonly do: 'cancel'; readonly nth: number }
  | { readonly do: 'expire'; readonly nth: number };

const nth = fc.nat({ max: 20 });
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 5, arbitrary: fc.record({ do: fc.constant('change'), command: change }) },
  { weight: 4, arbitrary: fc.record({ do: fc.constant('watch'), query }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('read'), query }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('cancel'), nth }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('expire'), nth }) },
);

interface Open {
  readonly query: Query;
  readonly read: Read;
  readonly index: number;
  readonly watch: ReturnType<Watched['watch']>;
}

/**
 * Runs the steps and a simple model of them. Returns the answers that the waiting queries got and those of the
 * model.
 */
function runWithModel(
  watched: Watched,
  steps: readonly Step[],
  hasRoom: boolean,
): { got: unknown[]; expected: unknown[] } {
  const got: unknown[] = [];
  const expected: unknown[] = [];
  let open: Open[] = [];
  const compare = (one: Open, answers: readonly [Shown, boolean][]): void => {
    got.push([one.query.url, one.watch.got.map(({ answer }) => [shown(answer), answer.index > one.index])]);
    expected.push([one.query.url, answers]);
  };
  for (const one of steps) {
    switch (one.do) {
      case 'watch': {
        const read = kvRead(one.query.url);
        const index = Number(answerNow(watched.live, read).answer.index);
        open.push({ query: one.query, read, index, watch: watched.watch(read) });
        break;
      }
      case 'read': {
        const read = kvRead(one.query.url);
        got.push(shown(answerNow(watched.live, read).answer));
        expected.push(shown(evaluated(watched, read)));
        break;
      }
      case 'change': {
        const before = watched.machine.replica.highestIndex;
        const covering = new Map(open.map((waiter) => [waiter, widened(watched, waiter.query)]));
        watched.step(one.command);
        const changed = [...watched.machine.store.range(Kind.kv, '', undefined)].filter(
          (row) => row.modifyIndex > before,
        );
        const woken = open.filter((waiter) =>
          changed.some((row) => covers(covering.get(waiter) ?? waiter.query, row.key)),
        );
        for (const waiter of open) {
          const answer: [Shown, boolean] = [shown(evaluated(watched, waiter.read)), true];
          compare(waiter, woken.includes(waiter) ? [answer] : []);
        }
        open = open.filter((waiter) => !woken.includes(waiter));
        break;
      }
      default: {
        const [closed] = open.splice(one.nth, 1);
        if (closed === undefined) break;
        closed.watch[one.do]();
        // An answer that was dropped from memory is evaluated again, and may then have the table's newer index.
        const now = evaluated(watched, closed.read);
        const isNewer = !hasRoom && closed.watch.got[0]?.answer.index !== closed.index;
        compare(closed, one.do === 'cancel' ? [] : [[shown(now), isNewer]]);
      }
    }
  }
  return {
    got: [...got, watched.live.stats.waiting],
    expected: [...expected, open.length],
  };
}

describe('wake-ups', () => {
  test.each([
    ['enough', 1024 * 1024],
    ['hardly any', 3000],
    ['no', 0],
  ])(
    'with %s memory, a query is answered exactly by changes of its result, with a higher index',
    async (_title, memoBytesMax) => {
      await fc.assert(
        fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
          const { got, expected } = runWithModel(new Watched(memoBytesMax), steps, memoBytesMax > 3000);
          expect(got).toEqual(expected);
        }),
        { numRuns: 150, seed: 31 },
      );
    },
  );

  test('10,000 waiting queries of one read need one evaluation per change and share its answer', () => {
    const watched = new Watched();
    watched.step(put('a', '1'));
    const read = (): Read => kvRead('/v1/kv/a');
    const watches = Array.from({ length: 10_000 }, () => watched.watch(read()));
    expect(watched.live.stats).toMatchObject({ entries: 1, waiting: 10_000, evaluations: 1 });
    watched.step(put('unrelated', '1'));
    expect(watched.live.stats.evaluations).toBe(1);
    watched.step(put('a', '2'));
    expect(watched.live.stats).toMatchObject({ waiting: 0, evaluations: 2 });
    expect(new Set(watches.flatMap(({ got }) => got)).size).toBe(1);
    expect(watches.every(({ got }) => got.length === 1)).toBe(true);
  });

  test('a query for a prefix is not evaluated for keys outside of it', () => {
    const watched = new Watched();
    const read = kvRead('/v1/kv/app/?recurse');
    watched.step(put('app/x', '1'));
    const { got } = watched.watch(read);
    for (const key of ['ap', 'app', 'apps', 'b/app/', 'App/x']) watched.step(put(key, '1'));
    expect([got.length, watched.live.stats.evaluations]).toEqual([0, 1]);
    watched.step(put('app/', '1'));
    expect(got).toHaveLength(1);
  });

  test('a read can also be answered by any different index, including a bigint', () => {
    const watched = new Watched();
    let index: bigint | number = 2n ** 63n + 5n;
    const read: Read = {
      kind: 'read',
      key: 'events',
      wakesOn: 'difference',
      evaluate: (_view, dependencies) => {
        dependencies.add('events');
        return { status: 200, body: '[]', contentType: undefined, index };
      },
    };
    const { got } = watched.watch(read);
    watched.live.touch(['events']);
    expect(got).toHaveLength(0);
    index = 7;
    watched.live.touch(['events']);
    expect(got).toHaveLength(1);
  });

  test('a client can query again while it is answered, and sees the new state', () => {
    const watched = new Watched();
    const [one, two] = [kvRead('/v1/kv/a'), kvRead('/v1/kv/b')];
    answerNow(watched.live, two);
    const seen: unknown[] = [];
    const { index } = answerNow(watched.live, one).answer;
    waitAbove(watched.live, one, index, () => {
      seen.push(answerNow(watched.live, two).answer.status, watched.watch(one).got.length);
    });
    watched.step({
      kind: 'txn',
      ops: ['a', 'b'].map((key) => ({
        kind: 'kv',
        verb: 'set',
        key,
        value: new Uint8Array([1]),
        flags: 0n,
        index: 0n,
        session: '',
      })),
    });
    expect(seen).toEqual([200, 0]);
    expect(watched.live.stats.waiting).toBe(1);
  });
});

describe('the end of a wait', () => {
  test('the end of a wait delivers the current answer once, with the same index', () => {
    const watched = new Watched();
    watched.step(put('a', '1'));
    const read = kvRead('/v1/kv/a');
    const { index } = answerNow(watched.live, read).answer;
    const watch = watched.watch(read);
    watched.step(put('b', '1'));
    watch.expire();
    watch.expire();
    watch.cancel();
    expect(watch.got.map(({ answer }) => answer.index)).toEqual([index]);
    watched.step(put('a', '2'));
    expect(watch.got).toHaveLength(1);
  });

  test('a cancelled wait delivers nothing and leaves nothing in memory', () => {
    const watched = new Watched();
    const watch = watched.watch(kvRead('/v1/kv/a'));
    watch.cancel();
    watch.expire();
    watched.step(put('a', '1'));
    expect(watch.got).toEqual([]);
    expect(watched.live.stats).toMatchObject({ waiting: 0, entries: 0, memoBytes: 0 });
  });
});

describe('memory', () => {
  test('results without waiting queries are dropped above the memory limit, the least recently used first', () => {
    const watched = new Watched(10_000);
    const read = (i: number): Read => kvRead(`/v1/kv/missing-${i}`);
    for (let i = 0; i < 9; i++) answerNow(watched.live, read(i));
    answerNow(watched.live, read(0));
    for (let i = 9; i < 12; i++) answerNow(watched.live, read(i));
    expect(watched.live.stats.memoBytes).toBeLessThanOrEqual(10_000);
    const before = watched.live.stats.evaluations;
    answerNow(watched.live, read(0));
    expect(watched.live.stats.evaluations).toBe(before);
    answerNow(watched.live, read(1));
    expect(watched.live.stats.evaluations).toBe(before + 1);
  });

  test('results with waiting queries also stay within the limit, and every query is still answered', () => {
    const watched = new Watched(100_000);
    for (let i = 0; i < 100; i++) watched.step(put(`big/${i}`, 'x'.repeat(10_000)));
    const watches = Array.from({ length: 100 }, (_, i) => watched.watch(kvRead(`/v1/kv/big/${i}`)));
    expect(watched.live.stats.waiting).toBe(100);
    expect(watched.live.stats.memoBytes).toBeLessThanOrEqual(100_000);
    for (const [i, watch] of watches.entries()) {
      if (i % 2 === 0) watched.step(put(`big/${i}`, 'new'));
      else watch.expire();
      expect(watch.got).toHaveLength(1);
      expect(String(watch.got[0]?.answer.body)).toContain(`"Key":"big/${i}"`);
    }
    expect(watched.live.stats.waiting).toBe(0);
    expect(watched.live.stats.memoBytes).toBeLessThanOrEqual(100_000);
  });

  test('an answer above the limit is delivered but not kept', () => {
    const watched = new Watched(5000);
    watched.step(put('a', 'x'.repeat(10_000)));
    expect(answerNow(watched.live, kvRead('/v1/kv/a')).answer.status).toBe(200);
    expect(watched.live.stats).toMatchObject({ entries: 0, memoBytes: 0 });
  });
});

describe('a read that throws', () => {
  function fragile(): { read: Read; broken: { value: boolean } } {
    const broken = { value: false };
    return {
      broken,
      read: {
        kind: 'read',
        key: 'fragile',
        evaluate: (view, dependencies) => {
          dependencies.add('k/a');
          if (broken.value) throw new Error('a defect');
          return { status: 200, body: 'fine', contentType: undefined, index: view.tableIndex(1) };
        },
      },
    };
  }

  test('a read that throws gives its own queries the error; others are answered as usual', () => {
    const watched = new Watched();
    const { read, broken } = fragile();
    const failing: unknown[] = [];
    watched.live.request(
      read,
      (result) => failing.push(result),
      () => false,
    );
    const healthy = watched.watch(kvRead('/v1/kv/a'));
    broken.value = true;
    watched.step(put('a', '1'));
    expect(failing).toEqual([new Error('a defect')]);
    expect(healthy.got.map(({ answer }) => answer.status)).toEqual([200]);
    expect(watched.live.stats.waiting).toBe(0);
  });

  test('a failed evaluation is not kept, and the next query tries again', () => {
    const watched = new Watched();
    const { read, broken } = fragile();
    answerNow(watched.live, read);
    broken.value = true;
    watched.step(put('a', '1'));
    expect(() => answerNow(watched.live, read)).toThrow('a defect');
    broken.value = false;
    expect(answerNow(watched.live, read).answer.body).toBe('fine');
  });

  test('an error while answering one client does not affect the others', () => {
    const watched = new Watched();
    const read = kvRead('/v1/kv/a');
    const { index } = answerNow(watched.live, read).answer;
    waitAbove(watched.live, read, index, () => {
      throw new Error('socket trouble');
    });
    const other = watched.watch(read);
    watched.step(put('a', '1'));
    expect(watched.defects).toEqual([new Error('socket trouble')]);
    expect(other.got).toHaveLength(1);
  });
});

test('many clients are woken in turns, each once, also where one of them fails', async () => {
  const machine = new Machine();
  const [woken, before]: [number[], number[]] = [[], []];
  const defects: unknown[] = [];
  const live = liveQueriesOf(machine.store, {
    onDefect: (error) => defects.push(error),
    scheduler: countingScheduler(128, () => before.push(woken.length)),
  });
  const read = kvRead('/v1/kv/a');
  const { index } = answerNow(live, read).answer;
  const waiters = Array.from({ length: 500 }, (_, client) =>
    waitAbove(live, read, index, () => {
      if (woken.push(client) === 300) throw new Error('broken');
    }),
  );
  live.touch(machine.step(put('a', '1')).touched);
  waiters.at(-1)?.expire();
  while (woken.length < 500) await new Promise((resolve) => setImmediate(resolve));
  expect(before).toEqual([128, 256, 384]);
  expect(woken).toEqual(waiters.map((_, client) => client));
  expect(defects).toEqual([new Error('broken')]);
});
