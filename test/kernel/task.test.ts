import { expect, test } from '@jest/globals';
import { FakeTime } from '../migration/report/shadow/fake-time.ts';
import { Task } from '../../src/kernel/task.ts';

test('a wake-up during a round causes another round at once', async () => {
  const time = new FakeTime();
  let rounds = 0;
  const task: Task = new Task(time.clock, {
    retryMs: 1000,
    round: async () => {
      rounds += 1;
      if (rounds === 1) task.wake();
      return 60_000;
    },
  });
  task.start();
  await time.advance(100);
  expect(rounds).toBe(2);
  await time.until(task.stop());
});

test('a failed round is repeated, and its problem is reported once and cleared by a success', async () => {
  const time = new FakeTime();
  const problems: string[] = [];
  let isDown = true;
  const task = new Task(time.clock, {
    retryMs: 1000,
    onProblem: (problem) => problems.push(problem),
    round: () => (isDown ? Promise.reject(new Error('down')) : Promise.resolve(1000)),
  });
  task.start();
  await time.advance(3500);
  expect([problems, task.problem]).toEqual([['down'], 'down']);
  isDown = false;
  await time.advance(1000);
  expect(task.problem).toBeUndefined();
  await time.until(task.stop());
});

test('a task that sleeps without a limit runs again when it is woken, and ends with its signal', async () => {
  const time = new FakeTime();
  const stop = new AbortController();
  const signals: AbortSignal[] = [];
  const task = new Task(time.clock, {
    retryMs: 1000,
    round: async (_, woken) => {
      signals.push(woken);
      return Infinity;
    },
  });
  const running = task.runUntil(stop.signal);
  await time.advance(5000);
  task.wake();
  await time.advance(5000);
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, false]);
  stop.abort();
  await time.until(running);
});

test('the backoff starts anew after a round that succeeded', async () => {
  const time = new FakeTime();
  const counts: number[] = [];
  let rounds = 0;
  const task = new Task(time.clock, {
    retryMs: (failures) => (counts.push(failures) < 3 ? 10 : Infinity),
    round: () => (++rounds === 3 ? Promise.resolve(10) : Promise.reject(new Error('down'))),
  });
  task.start();
  await time.advance(1000);
  expect(counts).toEqual([0, 1, 0]);
  await time.until(task.stop());
});
