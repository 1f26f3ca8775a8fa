import { expect, test } from '@jest/globals';
import { continuousMs, countsOverTime } from '../../../migration/report/over-time.ts';
import { endMs, facts, syntheticEvidence } from './synthetic.ts';

const hourMs = 3_600_000;
const [rule] = facts().rules;
const [part] = syntheticEvidence().parts;
if (rule === undefined || part === undefined) throw new Error('no evidence');
const zeros = {
  compared: 0,
  differed: 0,
  transient: 0,
  persistent: 0,
  indeterminate: 0,
  dropped: 0,
  errors: 0,
};
const none = { ...zeros, readYourWrites: 0, monotonicReads: 0, indexRegressions: 0, stalenessMsMax: 0 };
const { prefix } = rule;

/** A row at each of these hours before the end. */
const windowOf = (rows: readonly (readonly [hoursAgo: number, counts: Partial<typeof none>])[]): number => {
  const timeline = rows.map(([hoursAgo, counts]) => ({
    of: 'kv' as const,
    prefix,
    phase: 'shadow' as const,
    atMs: endMs - hoursAgo * hourMs,
    widthMs: 10_000,
    ...none,
    ...counts,
  }));
  return continuousMs(countsOverTime([{ ...part, timeline }]), [{ ...rule, of: 'kv' }], endMs);
};

test('a time in which gateways listened and no client read is no gap in comparing', () => {
  const listened = Array.from({ length: 48 }, (_, at) => [at / 2, {}] as const);
  expect(windowOf([[24, { compared: 1 }], ...listened])).toBe(24 * hourMs);
});

test('a time in which no gateway listened, or Consul did not answer, is one', () => {
  expect(
    windowOf([
      [24, { compared: 1 }],
      [0.5, { compared: 1 }],
    ]),
  ).toBe(hourMs / 2);
  const failing = Array.from({ length: 40 }, (_, at) => [1 + at / 2, { errors: 3 }] as const);
  expect(windowOf([[24, { compared: 1 }], ...failing, [0.5, {}]])).toBe(hourMs / 2);
});
