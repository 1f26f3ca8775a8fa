import { expect, test } from '@jest/globals';
import { Scheduler, type SchedulerOptions } from '../../src/kernel/scheduler.ts';
import type { Steps } from '../../src/kernel/steps.ts';

/** A scheduler whose clock only the tasks move. `rounds` gets what they did in each round of the event loop. */
function clocked(options?: SchedulerOptions) {
  let nowMs = 0;
  let done = '';
  const scheduler = new Scheduler(
    { monoMs: () => nowMs, defer: (callback) => setImmediate(callback) },
    options,
  );
  const work = (name: string, ms: number): void => {
    nowMs += ms;
    done += name;
  };
  function* steps(name: string, count: number, ms = 1): Steps<string> {
    for (let step = 0; step < count; step++) yield work(name, ms);
    return name;
  }
  async function rounds(start: () => readonly unknown[]): Promise<string[]> {
    const all: string[] = [];
    let next = setImmediate(function note() {
      all.push(done);
      done = '';
      next = setImmediate(note);
    });
    await Promise.all(start()).finally(() => clearImmediate(next));
    return [...all, done].filter((round) => round !== '');
  }
  return { scheduler, work, steps, rounds };
}

test('long tasks start at once, and then share one slice in each round, in turns', async () => {
  const { scheduler, steps, rounds } = clocked();
  const seen = await rounds(() => [scheduler.run('', steps('a', 6)), scheduler.run('', steps('b', 6))]);
  expect(seen).toEqual(['aabb', 'aa', 'bb', 'aa', 'bb']);
});

test('a short task returns its result directly, also while long tasks wait', async () => {
  const { scheduler, steps } = clocked();
  const long = scheduler.run('', steps('a', 10));
  expect(scheduler.run('', steps('b', 100, 0.01))).toBe('b');
  expect(await long).toBe('a');
});

test('tasks that await pause() share the slice with those that yield', async () => {
  const { scheduler, work, steps, rounds } = clocked();
  const pausing = async (): Promise<void> => {
    for await (const name of scheduler.paced('pppppp')) work(name, 1);
  };
  const seen = await rounds(() => [scheduler.run('', steps('a', 6)), pausing()]);
  expect(seen.join('')).toHaveLength(12);
  expect(seen.slice(1).filter((round) => round.length > 2)).toEqual([]);
});

test('a round resumes several waiting tasks, until its slice is over', async () => {
  const { scheduler, work, rounds } = clocked();
  const seen = await rounds(() =>
    'abcdef'.split('').map((name) => scheduler.nextTurn().then(() => work(name, 0.5))),
  );
  expect(seen).toEqual(['abcd', 'ef']);
});

test('a task pauses also where the clock stands still', async () => {
  const { scheduler, steps, rounds } = clocked();
  const seen = await rounds(() => [scheduler.run('', steps('a', 10_000, 0))]);
  expect(seen.map(({ length }) => length)).toEqual([4096, 4096, 1808]);
});

test('an aborted task is unwound, and others go on', async () => {
  const { scheduler, steps } = clocked();
  const stop = new AbortController();
  let isClosed = false;
  function* closing(): Steps<void> {
    try {
      yield* steps('a', 100);
    } finally {
      isClosed = true;
    }
  }
  const [aborted, other] = [scheduler.run('', closing(), stop.signal), scheduler.run('', steps('b', 10))];
  stop.abort(new Error('stopped'));
  await expect(aborted).rejects.toThrow('stopped');
  expect([isClosed, await other]).toEqual([true, 'b']);
});

test('each later slice is observed under the name of its task', async () => {
  const { scheduler, steps } = clocked();
  const names: string[] = [];
  scheduler.observe = (task, slice) => {
    names.push(task);
    return slice();
  };
  await scheduler.run('counting', steps('a', 5));
  expect(names).toEqual(['counting', 'counting']);
});

test.each([
  [0, 2],
  [10, 10],
  [100, 25],
])(
  'with `sliceMsMax`, beside %i ms of other work in each round, a slice lasts %i ms',
  async (othersMs, ms) => {
    const { scheduler, work, steps, rounds } = clocked({ sliceMsMax: 25 });
    let next = setImmediate(function others() {
      work('', othersMs);
      next = setImmediate(others);
    });
    const seen = await rounds(() => [scheduler.run('', steps('a', 200))]);
    clearImmediate(next);
    expect(new Set(seen.slice(2, -1).map(({ length }) => length))).toEqual(new Set([ms]));
  },
);
