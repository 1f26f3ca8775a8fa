import { expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { setImmediate as nextRound } from 'node:timers/promises';
import { Memo, type Query, type Waiter } from '../../../compat/watch/memo.ts';
import { topic } from '../../../src/state/topics.ts';
import { countingScheduler } from '../../support/counting-scheduler.ts';

// The state is a version for each topic, and a query's value is the highest version of its topics. An evaluation finds its
// topics one by one, so that a commit can touch one before it is known.

const topics = [topic.nodes, topic.services, topic.key('a'), topic.key('b')];
const queries = [[0], [1, 0], [2], [0, 3, 1]].map((nths) => nths.map((nth) => topics[nth] ?? ''));

class Value {
  readonly version: number;
  references = 1;

  constructor(version: number) {
    this.version = version;
  }

  retain(): void {
    this.references += 1;
  }

  release(): void {
    this.references -= 1;
  }
}

interface Client {
  readonly names: readonly string[];
  /** The version when it asked. */
  readonly least: number;
  /** It waits for a version above this one. */
  above: number;
  readonly got: number[];
  isCancelled: boolean;
  waiter?: Waiter;
}

class World {
  readonly memo: Memo<Value>;
  readonly scheduler = countingScheduler(2);
  readonly values: Value[] = [];
  readonly clients: Client[] = [];
  readonly defects: unknown[] = [];
  /** Each does the next step of an evaluation. */
  readonly paused: (() => void)[] = [];
  readonly #versions = new Map<string, number>();
  #version = 0;

  constructor(sizeMax: number) {
    const onDefect = (error: unknown): void => void this.defects.push(error);
    this.memo = new Memo({
      scheduler: this.scheduler,
      sizeMax,
      sizeOf: () => 1,
      counted: (value) => value,
      onDefect,
    });
  }

  now(names: readonly string[]): number {
    return Math.max(0, ...names.map((name) => this.#versions.get(name) ?? 0));
  }

  commit(name: string): void {
    this.#versions.set(name, ++this.#version);
    this.memo.touch([name]);
  }

  ask(names: readonly string[], blocks: boolean): void {
    const least = this.now(names);
    const client: Client = { names, least, above: blocks ? least : -1, got: [], isCancelled: false };
    this.clients.push(client);
    const deliver = (result: Value | Error): void => {
      if (result instanceof Error || result.references < 1) throw new Error('no valid value');
      client.got.push(result.version);
    };
    client.waiter = this.memo.request(this.#query(names), deliver, ({ version }) => version > client.above);
  }

  async settle(): Promise<void> {
    do {
      for (const step of this.paused.splice(0)) step();
      await nextRound();
    } while (this.paused.length > 0 || this.scheduler.isBusy);
  }

  #query(names: readonly string[]): Query<Value> {
    return {
      key: names.join(),
      evaluate: (dependencies) => {
        const value = new Value(this.now(names));
        this.values.push(value);
        const find = (nth: number): Value | Promise<Value> => {
          dependencies.add(names[nth] ?? '');
          if (nth === names.length - 1) return value;
          return new Promise<void>((resolve) => this.paused.push(resolve)).then(() => find(nth + 1));
        };
        return find(0);
      },
    };
  }
}

type Step = (world: World) => void | Promise<void>;

const named = (name: string, step: Step): Step => Object.assign(step, { [fc.toStringMethod]: () => name });
const nth = fc.nat({ max: 5 });
const step = fc.oneof(
  {
    weight: 4,
    arbitrary: fc
      .constantFrom(...topics)
      .map((name) => named(`commit ${name}`, (world) => world.commit(name))),
  },
  {
    weight: 4,
    arbitrary: fc
      .tuple(fc.constantFrom(...queries), fc.boolean())
      .map(([names, blocks]) => named(`ask ${names.join()} ${blocks}`, (world) => world.ask(names, blocks))),
  },
  {
    weight: 4,
    arbitrary: nth.map((at) =>
      named(`resume ${at}`, ({ paused }) => paused.splice(at % paused.length, 1)[0]?.()),
    ),
  },
  fc.constant(named('next round', () => nextRound())),
  nth.map((at) =>
    named(`expire ${at}`, ({ clients }) => {
      const client = clients.at(-at);
      if (client !== undefined) client.above = -1;
      client?.waiter?.expire();
    }),
  ),
  nth.map((at) =>
    named(`cancel ${at}`, ({ clients }) => {
      const client = clients.at(-at);
      if (client !== undefined) client.isCancelled = true;
      client?.waiter?.cancel();
    }),
  ),
);

test.each([100, 1, 0])(
  'with room for %i values, no wake-up is missed, no value is older than its request, and every value is released',
  async (sizeMax) => {
    const property = fc.property(fc.array(step, { maxLength: 40, size: 'max' }), async (steps) => {
      const world = new World(sizeMax);
      for (const each of steps) await each(world);
      await world.settle();
      for (const { names, least, above, got } of world.clients.filter(({ isCancelled }) => !isCancelled)) {
        expect(got).toHaveLength(world.now(names) > above ? 1 : 0);
        expect(got.filter((version) => version < least || version <= above)).toEqual([]);
      }
      for (const names of queries)
        expect([undefined, world.now(names)]).toContain(world.memo.peek(names.join())?.version);
      world.memo.close();
      expect(world.values.filter(({ references }) => references !== 0)).toEqual([]);
      expect([world.defects, world.memo.stats]).toMatchObject([[], { entries: 0, waiting: 0, size: 0 }]);
    });
    await fc.assert(property, { seed: 31, numRuns: 400 });
  },
);
