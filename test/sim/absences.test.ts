import { afterEach, expect, jest, test } from '@jest/globals';
import { Origins } from '../../src/node/replica/origins.ts';
import { layouts, partings, playAbsence, type AbsencePlan } from './lib/absence.ts';

const plans = (Object.keys(layouts) as AbsencePlan['layout'][])
  .flatMap((layout) =>
    partings.flatMap((parting) => [1, 4 * 24, 40 * 24].map((hours) => ({ layout, parting, hours }))),
  )
  .map((plan, i) => Object.assign(plan, { seed: String(i + 1) }));

afterEach(() => void jest.restoreAllMocks());

test.each(plans)(
  '$layout, $hours h apart after $parting: nothing deleted returns, and no write is lost',
  async (plan) => {
    expect(await playAbsence(plan)).toEqual([]);
  },
  120_000,
);

test('without the marks of logs, both sides keep what the other has deleted', async () => {
  jest.spyOn(Origins.prototype, 'markCollected').mockReturnValue();
  expect(await playAbsence({ seed: '4', layout: 'single owners', parting: 'leave', hours: 1 })).toEqual(
    expect.arrayContaining([
      'g1 has the revoked token',
      expect.stringContaining('g1 has the deleted key home/'),
      expect.stringContaining('g0 has the deleted key away/'),
    ]),
  );
}, 120_000);
