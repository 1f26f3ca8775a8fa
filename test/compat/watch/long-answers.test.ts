import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { tmpdir } from 'node:os';
import { text as readText } from 'node:stream/consumers';
import { setImmediate as nextRound } from 'node:timers/promises';
import { BodyStore } from '../../../compat/http/response/body-store.ts';
import type { Waiter } from '../../../compat/watch/memo.ts';
import { wholeAnswer } from '../../../compat/wire/take-answer.ts';
import { type LiveQueries, type SharedAnswer } from '../../../compat/watch/live-queries.ts';
import type { Answer, Read } from '../../../compat/wire/http.ts';
import { readKeys, readTree } from '../../../compat/routes/kv/lists.ts';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import { Scheduler } from '../../../src/kernel/scheduler.ts';
import { answerNow, liveQueriesOf, waitAbove } from '../../support/live-queries.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import type { Command } from '../../../src/state/command.ts';
import { Machine, put } from '../../node/machine.ts';
import { countRows } from '../../support/rows-read.ts';

/** A gateway's state with lists of one row in a page. Lists pause after every two steps, until `advance` is called. */
class Gateway {
  readonly machine = new Machine(new MemoryStore(1));
  readonly bodies: BodyStore;
  readonly live: LiveQueries;
  readonly #round: (() => void)[] = [];

  constructor(memoBytesMax = 1024 * 1024, pagesBytesMax = 1024 * 1024, directory = tmpdir()) {
    const scheduler = new Scheduler(
      { monoMs: () => 0, defer: (callback) => this.#round.push(callback) },
      { sliceSteps: 2 },
    );
    this.bodies = new BodyStore({ directory, scheduler, memoryBytesMax: bodyBytesMax, shortBytesMax: 100 });
    const storeBody = this.bodies.store;
    this.live = liveQueriesOf(this.machine.store, { memoBytesMax, pagesBytesMax, scheduler, storeBody });
  }

  do(command: Command): void {
    this.live.touch(this.machine.step(command).touched);
  }

  /** One round of the event loop. */
  async advance(): Promise<void> {
    for (const callback of this.#round.splice(0)) callback();
    await nextRound();
  }

  async finish(): Promise<void> {
    do await this.advance();
    while (this.#round.length > 0);
  }

  /** Whether all bodies are released. */
  get isEmpty(): boolean {
    const isFree = this.bodies.takeMemory(bodyBytesMax);
    if (isFree) this.bodies.freeMemory(bodyBytesMax);
    return isFree;
  }

  /** What an evaluation at this moment returns. */
  now(read: Read): string {
    const answer = wholeAnswer(read.evaluate(this.machine.store, new Set()));
    return shown(read, answer, String(answer.body));
  }
}

const bodyBytesMax = 1024 * 1024;

/** An answer with its index. That of one level may be any from the last change of it up to the table's. */
function shown(read: Read, { status, index }: Answer, body: string): string {
  return `${status} ${read === level ? '' : index} ${body}`;
}

async function textOf(read: Read, { answer, stored }: SharedAnswer): Promise<string> {
  if (stored === undefined) return shown(read, answer, String(answer.body));
  stored.retain();
  return shown(read, answer, await readText(stored.chunks()).finally(() => stored.release()));
}

const keys = ['t/a', 't/b', 't/b/1', 't/b/2', 't/c', 't/d', 't/e', 't/f'] as const;
const level = readKeys({ caller: unrestricted, prefix: 't/', pretty: false }, '/');
const reads = [
  readTree({ caller: unrestricted, prefix: 't/', pretty: false }),
  readTree({ caller: unrestricted, prefix: '', pretty: true }),
  level,
  readKeys({ caller: unrestricted, prefix: 't/', pretty: true }, ''),
] as const;

type Step =
  | { readonly do: 'write'; readonly command: Command }
  | { readonly do: 'ask'; readonly read: Read }
  | { readonly do: 'leave' | 'expire' | 'advance'; readonly nth: number };

const nth = fc.nat({ max: 5 });
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc
      .tuple(fc.constantFrom(...keys, 'u'), fc.constantFrom('1', '2', undefined))
      .map(([key, text]): Step => {
        const command: Command = text === undefined ? { kind: 'kv-delete', key } : put(key, text);
        return { do: 'write', command };
      }),
  },
  { weight: 4, arbitrary: fc.record({ do: fc.constant('ask'), read: fc.constantFrom(...reads) }) },
  { weight: 9, arbitrary: fc.record({ do: fc.constant('advance'), nth }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('leave'), nth }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('expire'), nth }) },
);

/** A client that asks for a list, and then waits for a change of it. */
interface Client {
  readonly read: Read;
  /** Every answer that was right at some moment since the client asked. */
  readonly right: Set<string>;
  last: Promise<string> | undefined;
  /** The index with which it waits. */
  index: number | bigint;
  waiter: Waiter | undefined;
}

async function run(gateway: Gateway, steps: readonly Step[]): Promise<void> {
  const clients: Client[] = [];
  const received: (readonly [right: readonly string[], got: Promise<string>])[] = [];
  for (const key of keys) gateway.do(put(key, '0'));
  const ask = (client: Client): void => {
    client.right.clear();
    client.right.add(gateway.now(client.read));
    const before = client.last;
    const waiter = waitAbove(gateway.live, client.read, client.index, (shared) => {
      client.last = textOf(client.read, shared);
      received.push([[...client.right], client.last]);
      client.waiter = undefined;
      client.index = shared.answer.index;
    });
    if (client.last === before) client.waiter = waiter;
  };
  const askAgain = (): void => clients.filter(({ waiter }) => waiter === undefined).forEach(ask);
  for (const one of steps) {
    switch (one.do) {
      case 'write': {
        gateway.machine.nowUs += 1;
        // What is right now has to be known before anybody is woken.
        const { touched } = gateway.machine.step(one.command);
        for (const client of clients) client.right.add(gateway.now(client.read));
        gateway.live.touch(touched);
        break;
      }
      case 'ask':
        clients.push({ read: one.read, right: new Set(), last: undefined, index: -1, waiter: undefined });
        askAgain();
        break;
      case 'advance':
        for (let round = 0; round <= one.nth; round++) await gateway.advance();
        askAgain();
        break;
      case 'expire':
        clients[one.nth]?.waiter?.expire();
        break;
      case 'leave':
        clients.splice(one.nth, 1)[0]?.waiter?.cancel();
    }
  }
  await gateway.finish();
  // A client that got a state from before the last change asks once more.
  askAgain();
  await gateway.finish();
  for (const [right, got] of received) expect(right).toContain(await got);
  for (const { read, last } of clients) expect(await last).toBe(gateway.now(read));
}

function filled(gateway = new Gateway()): Gateway {
  for (const key of keys) gateway.do(put(key, '0'));
  return gateway;
}

describe('long answers', () => {
  const [tree] = reads;

  test.each([
    ['enough', 1024 * 1024, 1024 * 1024],
    ['hardly any', 1024 * 1024, 600],
    ['no', 0, 0],
  ])(
    'with %s memory, each client gets a state of its list from after its question, and at last the newest one',
    async (_title, memoBytesMax, pagesBytesMax) => {
      const property = fc.property(fc.array(step, { maxLength: 40, size: 'max' }), async (steps) => {
        const gateway = new Gateway(memoBytesMax, pagesBytesMax);
        await run(gateway, steps);
        gateway.live.close();
        await gateway.finish();
        expect(gateway.isEmpty).toBe(true);
      });
      await fc.assert(property, { seed: 31, numRuns: 60 });
    },
    60_000,
  );

  test('all who ask for a list while it is made share it, and it is kept no longer than it is current', async () => {
    const gateway = filled();
    const got: SharedAnswer[] = [];
    for (let client = 0; client < 100; client++)
      waitAbove(gateway.live, tree, -1, (shared) => got.push(shared));
    expect(got).toEqual([]);
    await gateway.finish();
    expect([got.length, new Set(got).size, gateway.isEmpty]).toEqual([100, 1, false]);
    expect(answerNow(gateway.live, tree)).toBe(got[0]);
    gateway.do(put('t/a', 'new'));
    expect(gateway.isEmpty).toBe(true);
    expect(gateway.live.stats).toMatchObject({ entries: 0, memoBytes: 0 });
  });

  test('after a change, only the pages are read again that show the key', async () => {
    const gateway = new Gateway();
    for (let key = 0; key < 500; key++) gateway.do(put(`t/${key}`, '0'));
    const counted = countRows(gateway.machine.store);
    const rowsRead = async (): Promise<number> => {
      counted();
      const got: Promise<string>[] = [];
      waitAbove(gateway.live, tree, -1, (shared) => got.push(textOf(tree, shared)));
      await gateway.finish();
      const rows = counted();
      expect(await Promise.all(got)).toEqual([gateway.now(tree)]);
      return rows;
    };
    expect(await rowsRead()).toBe(500);
    gateway.do(put('t/77', 'changed'));
    gateway.do({ kind: 'kv-delete', key: 't/78' });
    gateway.do(put('t/new', 'between two others'));
    expect(await rowsRead()).toBe(3);
  });

  test('a list that nobody waits for any more is given up', async () => {
    const gateway = new Gateway();
    for (let key = 0; key < 100; key++) gateway.do(put(`t/${key}`, '0'));
    const rowsRead = countRows(gateway.machine.store);
    waitAbove(gateway.live, tree, -1, () => undefined).cancel();
    await gateway.finish();
    expect(rowsRead()).toBeLessThan(10);
    expect([gateway.isEmpty, gateway.live.stats]).toMatchObject([true, { entries: 0, waiting: 0 }]);
  });

  test('a list that cannot be stored gives its clients the error, and the next client tries again', async () => {
    const gateway = filled(new Gateway(1024 * 1024, 0, '/dev/null/none'));
    const results: unknown[] = [];
    const ask = async (): Promise<void> => {
      const count = results.length;
      gateway.live.request(tree, (result) =>
        results.push('answer' in result ? result.answer.status : 'error'),
      );
      while (results.length === count) await gateway.advance();
    };
    gateway.bodies.takeMemory(bodyBytesMax);
    await ask();
    gateway.bodies.freeMemory(bodyBytesMax);
    await ask();
    expect(results).toEqual(['error', 200]);
  });

  test('many clients get a long answer in turns, and its body is held until the last has it', async () => {
    const gateway = filled(new Gateway(0, 0));
    const wasEmpty: boolean[] = [];
    for (let client = 0; client < 50; client++)
      waitAbove(gateway.live, tree, -1, () => wasEmpty.push(gateway.isEmpty));
    while (wasEmpty.length === 0) await gateway.advance();
    expect(wasEmpty.length).toBeLessThan(50);
    await gateway.finish();
    expect([wasEmpty, gateway.isEmpty]).toEqual([Array(50).fill(false), true]);
  });
});
