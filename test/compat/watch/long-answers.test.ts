import { describe, expect, test } from '@jest/globals';
import fc from 'fast-check';
import { must } from '../../../src/kernel/assert.ts';
import { beforeAll, LiveQueries, type SharedAnswer } from '../../../compat/watch/live-queries.ts';
import type { LongAnswer, Read, StoredBody } from '../../../compat/wire/http.ts';
import { readKeys, readTree } from '../../../compat/routes/kv/lists.ts';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import { countingScheduler } from '../../support/counting-scheduler.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import type { Command } from '../../../src/state/command.ts';
import { Machine, put } from '../../node/machine.ts';
import { countRows } from '../../support/rows-read.ts';

/** A body in memory that knows who holds it. */
class TestBody implements StoredBody {
  readonly text: string;
  holders = 1;

  constructor(text: string) {
    this.text = text;
  }

  get bytes(): number {
    return this.text.length;
  }

  async *chunks(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(this.text);
  }

  whole(): undefined {
    return undefined;
  }

  async gzipped(): Promise<StoredBody> {
    return this;
  }

  hold(): void {
    this.holders += 1;
  }

  release(): void {
    this.holders -= 1;
  }
}

interface Making {
  readonly answer: LongAnswer;
  readonly done: (made: StoredBody | Error) => void;
  text: string;
}

/** A gateway's state with lists of one row in a page, whose long answers are made one piece for each call. */
class Gateway {
  readonly machine = new Machine(new MemoryStore(1));
  readonly bodies: TestBody[] = [];
  readonly makings = new Set<Making>();
  readonly live: LiveQueries;

  constructor(memoBytesMax = 1024 * 1024, pagesBytesMax = 1024 * 1024, scheduler = countingScheduler()) {
    this.live = new LiveQueries({
      view: this.machine.store,
      memoBytesMax,
      pagesBytesMax,
      scheduler,
      storeBody: (answer, done) => {
        const making: Making = { answer, done, text: '' };
        this.makings.add(making);
        return () => {
          answer.close();
          this.makings.delete(making);
        };
      },
    });
  }

  do(command: Command): void {
    this.live.touch(this.machine.step(command).touched);
  }

  /** Makes one more piece of the `nth` answer that is being made. */
  advance(nth: number): void {
    const making = [...this.makings][nth % Math.max(1, this.makings.size)];
    if (making === undefined) return;
    const piece = making.answer.next();
    if (piece !== undefined) {
      making.text += Buffer.from(piece.text).toString();
      return;
    }
    this.makings.delete(making);
    const body = new TestBody(making.text);
    this.bodies.push(body);
    making.done(body);
    body.release();
  }

  finish(): void {
    while (this.makings.size > 0) this.advance(0);
  }

  /** What an evaluation at this moment answers. */
  now(read: Read): string {
    return textOf(read, { answer: read.evaluate(this.machine.store, new Set()) });
  }
}

/** An answer with its index. That of one level may be any from the last change of it up to the table's. */
function textOf(read: Read, { answer, stored }: SharedAnswer): string {
  const text = stored === undefined ? String(answer.body) : (stored as TestBody).text;
  return `${answer.status} ${read === level ? '' : answer.index} ${text}`;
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
  readonly got: string[];
  /** The index with which it waits. */
  index: number | bigint;
  waiter: { cancel(): void; expire(): void } | undefined;
}

function run(gateway: Gateway, steps: readonly Step[]): void {
  const clients: Client[] = [];
  for (const key of keys) gateway.do(put(key, '0'));
  const receive = (client: Client, shared: SharedAnswer): void => {
    const text = textOf(client.read, shared);
    expect([...client.right]).toContain(text);
    client.got.push(text);
    client.waiter = undefined;
    client.index = shared.answer.index;
  };
  const ask = (client: Client): void => {
    client.right.clear();
    client.right.add(gateway.now(client.read));
    const shared = gateway.live.answer(client.read);
    if (shared !== undefined && shared.answer.index > client.index) return receive(client, shared);
    const above = shared === undefined ? beforeAll : client.index;
    client.waiter = gateway.live.wait(client.read, above, (made) => receive(client, made));
    return undefined;
  };
  for (const one of steps) {
    switch (one.do) {
      case 'write':
        gateway.machine.nowUs += 1;
        {
          // What is right now has to be known before anybody is woken.
          const { touched } = gateway.machine.step(one.command);
          for (const client of clients) client.right.add(gateway.now(client.read));
          gateway.live.touch(touched);
        }
        break;
      case 'ask': {
        const client: Client = {
          read: one.read,
          right: new Set<string>(),
          got: [],
          index: beforeAll,
          waiter: undefined,
        };
        clients.push(client);
        ask(client);
        break;
      }
      case 'advance':
        gateway.advance(one.nth);
        for (const client of clients) if (client.waiter === undefined) ask(client);
        break;
      case 'expire':
        clients[one.nth]?.waiter?.expire();
        break;
      case 'leave': {
        const [left] = clients.splice(one.nth, 1);
        left?.waiter?.cancel();
      }
    }
  }
  gateway.finish();
  // Who got a state from before the last change asks once more.
  for (const client of clients) if (client.waiter === undefined) ask(client);
  gateway.finish();
  for (const { read, got } of clients) expect(got.at(-1)).toBe(gateway.now(read));
  for (const client of clients) client.waiter?.cancel();
}

describe('long answers', () => {
  test.each([
    ['enough', 1024 * 1024, 1024 * 1024],
    ['hardly any', 1024 * 1024, 600],
    ['no', 0, 0],
  ])(
    'with %s memory, each client gets a state of its list from after its question, and at last the newest one',
    (_title, memoBytesMax, pagesBytesMax) => {
      fc.assert(
        fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
          const gateway = new Gateway(memoBytesMax, pagesBytesMax);
          run(gateway, steps);
          expect(gateway.live.stats.waiting).toBe(0);
          expect(gateway.makings.size).toBe(0);
        }),
        { numRuns: 300 },
      );
    },
  );

  test('all who ask for a list while it is made share it, and it is kept no longer than it is current', () => {
    const gateway = new Gateway();
    for (const key of keys) gateway.do(put(key, '0'));
    const [tree] = reads;
    const got: SharedAnswer[] = [];
    for (let client = 0; client < 100; client++) {
      expect(gateway.live.answer(tree)).toBeUndefined();
      gateway.live.wait(tree, beforeAll, (shared) => got.push(shared));
    }
    gateway.finish();
    expect([got.length, new Set(got).size, gateway.bodies.length]).toEqual([100, 1, 1]);
    expect(must(gateway.live.answer(tree)).stored).toBe(gateway.bodies[0]);
    expect(gateway.bodies[0]?.holders).toBe(1);
    gateway.do(put('t/a', 'new'));
    expect(gateway.bodies[0]?.holders).toBe(0);
    expect(gateway.live.stats).toMatchObject({ entries: 0, memoBytes: 0 });
  });

  test('after a change, only the pages are read again that show the key', () => {
    const gateway = new Gateway();
    const { store } = gateway.machine;
    for (let key = 0; key < 500; key++) gateway.do(put(`t/${key}`, '0'));
    const counted = countRows(store);
    const rowsRead = (): number => {
      counted();
      const got: SharedAnswer[] = [];
      gateway.live.answer(reads[0]);
      gateway.live.wait(reads[0], beforeAll, (shared) => got.push(shared));
      gateway.finish();
      const rows = counted();
      expect(got.map((shared) => textOf(reads[0], shared))).toEqual([gateway.now(reads[0])]);
      return rows;
    };
    expect(rowsRead()).toBe(500);
    gateway.do(put('t/77', 'changed'));
    gateway.do({ kind: 'kv-delete', key: 't/78' });
    gateway.do(put('t/new', 'between two others'));
    expect(rowsRead()).toBe(3);
  });

  test('a list that nobody waits for any more is given up', () => {
    const gateway = new Gateway();
    for (const key of keys) gateway.do(put(key, '0'));
    gateway.live.answer(reads[0]);
    const waiter = gateway.live.wait(reads[0], beforeAll, () => undefined);
    expect(gateway.makings.size).toBe(1);
    waiter.cancel();
    expect(gateway.makings.size).toBe(0);
    expect(gateway.live.stats).toMatchObject({ entries: 0, waiting: 0 });
  });

  test('a list that cannot be made answers its clients with a 500, and the next client tries again', () => {
    const gateway = new Gateway();
    for (const key of keys) gateway.do(put(key, '0'));
    const got: SharedAnswer[] = [];
    gateway.live.answer(reads[0]);
    gateway.live.wait(reads[0], beforeAll, (shared) => got.push(shared));
    const [making] = gateway.makings;
    gateway.makings.clear();
    expect(() => must(making).done(new Error('the disk is full'))).toThrow('the disk is full');
    expect(got.map(({ answer }) => answer.status)).toEqual([500]);
    gateway.live.answer(reads[0]);
    gateway.live.wait(reads[0], beforeAll, (shared) => got.push(shared));
    gateway.finish();
    expect(got.map(({ answer }) => answer.status)).toEqual([500, 200]);
  });
});

test('many clients get a long answer in turns, and its body is held until the last has it', async () => {
  const gateway = new Gateway(0, 0, countingScheduler(128));
  for (let key = 0; key < 20; key++) gateway.do(put(`t/${key}`, 'x'));
  const read = readTree({ caller: unrestricted, prefix: 't/', pretty: false });
  const holders: number[] = [];
  for (let client = 0; client < 500; client++)
    gateway.live.wait(read, beforeAll, ({ stored }) => holders.push((stored as TestBody).holders));
  gateway.finish();
  expect(holders).toHaveLength(128);
  while (holders.length < 500) await new Promise((resolve) => setImmediate(resolve));
  expect([holders.length, holders.at(-1), gateway.bodies.at(-1)?.holders]).toEqual([500, 1, 0]);
});
