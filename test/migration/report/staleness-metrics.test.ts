import { expect, test } from '@jest/globals';
import { buildReport } from '../../../migration/report/build.ts';
import { addValue, emptyHistogram } from '../../../migration/report/evidence/histogram.ts';
import { snapshotOf } from '../../../migration/report/evidence/snapshot.ts';
import type { Report } from '../../../migration/report/model.ts';
import { stalenessChangesOf } from '../../../migration/report/staleness-metrics.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { must } from '../../../src/kernel/assert.ts';
import { facts } from './synthetic.ts';

/** A report of 2,000 reads, of which half were stale by `staleMs`. */
function reportIn(phase: string, staleMs: number): Report {
  const report = buildReport(snapshotOf([], []), facts());
  const times = emptyHistogram();
  for (const ms of [0, staleMs]) addValue(times, ms, 1000);
  return {
    ...report,
    run: { ...report.run, phases: must(report.run.phases).map((rule) => ({ ...rule, phase })) },
    histograms: {
      ...must(report.histograms),
      staleness: { low: times, high: times, exact: 2000, bounded: 0 },
    },
  };
}

test.each([
  ['local-reads', 10, 'same'],
  ['local-reads', 80, 'worse'],
  ['shadow', 10, 'worse'],
])('in %s, a new share of reads that are %i ms stale is %s', (phase, staleMs, verdict) => {
  const { metrics } = stalenessChangesOf(
    reportIn('shadow', 0),
    reportIn(phase, staleMs),
    defaultThresholds.diff,
  );
  expect(metrics.find(({ name }) => name === 'first-look')?.verdict).toBe(verdict);
});
