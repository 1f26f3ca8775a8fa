import { expect, test } from '@jest/globals';
import { RequestBudget, type BudgetQueue } from '../../../migration/consul/request-budget.ts';
import { FakeTime } from '../report/shadow/fake-time.ts';

/** Requests all at once. Returns them in the order in which they were granted. */
async function granted(queues: readonly BudgetQueue[]): Promise<{ queue: BudgetQueue; atMs: number }[]> {
  const time = new FakeTime();
  const budget = new RequestBudget(time, 40);
  const startMs = time.monoMs();
  const order: { queue: BudgetQueue; atMs: number }[] = [];
  const all = queues.map(async (queue) => {
    await budget.take(queue, undefined);
    order.push({ queue, atMs: time.monoMs() - startMs });
  });
  await time.until(Promise.all(all));
  return order;
}

const many = (count: number, queue: BudgetQueue): BudgetQueue[] => Array.from({ length: count }, () => queue);

test('all queues together get the limit, and a burst of two', async () => {
  const order = await granted([...many(40, 'replication'), ...many(40, 'background'), ...many(40, 'step')]);
  expect(order.filter(({ atMs }) => atMs <= 1000).length).toBeLessThanOrEqual(42);
  expect(order).toHaveLength(120);
});

test('a step overtakes all waiting requests, and comparisons get every fourth of the others', async () => {
  const order = await granted([...many(9, 'replication'), ...many(4, 'background'), 'step']);
  expect(
    order
      .slice(2)
      .map(({ queue }) => queue[0])
      .join(''),
  ).toBe('srrrbrrrbrbb');
});
