import { expect, test } from '@jest/globals';
import { finishAdvice } from '../../../migration/operators/finish-advice.ts';
import type { DatacenterRow } from '../../../migration/status.ts';

const silent: DatacenterRow = { name: 'dc2', state: null, problem: 'does not respond' };
const finished: DatacenterRow = {
  name: 'dc2',
  state: { phase: 'final', lagMs: null, hostsLeft: 0, acls: 'own', isFinished: true },
  problem: '',
};

test.each([
  ['has finished and responds late', [silent, silent, finished], 'Delete the migration token now'],
  ['stays silent', [silent, silent, silent, finished], 'Keep the migration token'],
])('the advice on the migration token, if another datacenter %s', async (_, rows, advice) => {
  const ask = <T>(): Promise<T> => Promise.resolve({ datacenters: [rows.shift()] } as T);
  expect(
    (await finishAdvice({ ask }, true, { source: null, runner: null, rules: [], gateways: [] }))[0],
  ).toContain(advice);
});
