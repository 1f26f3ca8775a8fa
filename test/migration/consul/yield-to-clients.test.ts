import { expect, test } from '@jest/globals';
import { RequestBudget, type BudgetQueue } from '../../../migration/consul/request-budget.ts';
import { systemClock } from '../../../src/io/host/clock.ts';

test("after Consul's rate limit refuses a request, only steps keep their pace, until Consul has been calm", async () => {
  let nowMs = 0;
  const clock = {
    ...systemClock,
    monoMs: () => nowMs,
    sleep: (ms: number) => Promise.resolve(void (nowMs += ms)),
  };
  const budget = new RequestBudget({ clock }, 100_000);
  const msFor = async (queue: BudgetQueue): Promise<number> => {
    const startMs = nowMs;
    for (let n = 0; n < 11; n++) await budget.take(queue, undefined);
    return nowMs - startMs;
  };
  for (let n = 0; n < 3; n++) {
    nowMs += 1000;
    budget.yieldToClients();
  }
  expect([await msFor('step'), await msFor('background')]).toEqual([0, 1000]);
  nowMs += 90_000;
  expect(await msFor('background')).toBe(0);
});
