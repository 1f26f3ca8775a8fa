import { expect, test } from '@jest/globals';
import {
  askInOrder,
  failoverOrder,
  patienceMs,
  type After,
} from '../../../compat/prepared-query/failover.ts';

const none = { nearestN: 0, datacenters: null, targets: null };

test('the nearest datacenters come first, then the named ones that are known, each once', () => {
  const others = ['near', 'middle', 'far'];
  expect(failoverOrder(none, others)).toEqual([]);
  expect(failoverOrder({ ...none, nearestN: 2, datacenters: ['far', 'near', 'gone'] }, others)).toEqual([
    ...['near', 'middle', 'far'],
  ]);
  const targets = ['far', 'near'].map((datacenter) => ({ datacenter, peer: '' }));
  expect(failoverOrder({ ...none, targets }, others)).toEqual(['far', 'near']);
});

/** An answer that a test gives later. */
function lateAnswer<T>(): { readonly promise: Promise<T>; readonly resolve: (value: T) => void } {
  let resolve: (value: T) => void = () => {};
  const promise = new Promise<T>((settle) => (resolve = settle));
  return { promise, resolve };
}

/** A clock that a test moves. */
class ManualClock {
  #nowMs = 0;
  #due: { readonly atMs: number; readonly work: () => void }[] = [];

  readonly after: After = (ms, work) => {
    const due = { atMs: this.#nowMs + ms, work };
    this.#due.push(due);
    return () => void (this.#due = this.#due.filter((each) => each !== due));
  };

  async pass(ms: number): Promise<void> {
    this.#nowMs += ms;
    const over = this.#due.filter(({ atMs }) => atMs <= this.#nowMs);
    this.#due = this.#due.filter((due) => !over.includes(due));
    for (const { work } of over) work();
    await new Promise((resolve) => setImmediate(resolve));
  }

  get waiting(): number {
    return this.#due.length;
  }
}

test('a datacenter that has nothing or fails hands on at once', async () => {
  const clock = new ManualClock();
  const asked: string[] = [];
  const answer = askInOrder(
    ['empty', 'broken', 'full', 'never'],
    async (datacenter) => {
      asked.push(datacenter);
      if (datacenter === 'broken') throw new Error('no way there');
      return datacenter === 'full' ? 'found' : undefined;
    },
    clock.after,
  );
  expect(await answer).toEqual({ found: 'found', asked: 3 });
  expect(asked).toEqual(['empty', 'broken', 'full']);
  expect(clock.waiting).toBe(0);
});

test('a silent datacenter does not delay the answer of the next one', async () => {
  const clock = new ManualClock();
  const asked: string[] = [];
  const answer = askInOrder(
    ['silent', 'full'],
    (datacenter) => {
      asked.push(datacenter);
      return datacenter === 'full' ? Promise.resolve('found') : new Promise<string>(() => {});
    },
    clock.after,
  );
  await clock.pass(patienceMs - 1);
  expect(asked).toEqual(['silent']);
  await clock.pass(1);
  expect(await answer).toEqual({ found: 'found', asked: 2 });
});

test('the answer of a late datacenter counts while the next one is asked', async () => {
  const clock = new ManualClock();
  const late = lateAnswer<string>();
  const answer = askInOrder(
    ['late', 'silent'],
    (datacenter) => (datacenter === 'late' ? late.promise : new Promise<string>(() => {})),
    clock.after,
  );
  await clock.pass(patienceMs);
  late.resolve('found');
  expect(await answer).toEqual({ found: 'found', asked: 2 });
  expect(clock.waiting).toBe(0);
});

test('where no datacenter has an instance the answer comes after the last of them', async () => {
  const clock = new ManualClock();
  const late = lateAnswer<undefined>();
  const answer = askInOrder(
    ['late', 'empty'],
    (datacenter) => (datacenter === 'late' ? late.promise : Promise.resolve(undefined)),
    clock.after,
  );
  await clock.pass(patienceMs);
  late.resolve(undefined);
  expect(await answer).toEqual({ found: undefined, asked: 2 });
});
