import { expect, test } from '@jest/globals';
import { Budgets, defaultBudgets } from '../../src/sharing/budgets.ts';

const keys = { of: 'keys', prefix: '' } as const;
const rows = (count: number) => ({ rows: count, bytes: 0 });

test('copies of several homes stop at the budget of all homes, and ACLs do not', () => {
  const { per_home, all_homes } = defaultBudgets;
  const limits = { per_home: { ...per_home, rows: 100 }, all_homes: { ...all_homes, rows: 150 } };
  const budgets = new Budgets({ ...defaultBudgets, ...limits }, () => 0);
  const first = budgets.open({ home: 'a', feed: keys }, rows(100));
  const second = budgets.open({ home: 'b', feed: keys }, rows(50));
  const acl = budgets.open({ home: 'a', feed: { of: 'acl', prefix: '' } }, rows(0));
  expect([first, second, acl].map((copy) => copy.exceededBy(rows(1)))).toEqual([
    'sharing.per_home.max_rows = 100',
    'sharing.all_homes.max_rows = 150',
    undefined,
  ]);
  expect(second.exceededBy(rows(-1))).toBeUndefined();
  first.close();
  expect(second.exceededBy(rows(50))).toBeUndefined();
});
