import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { buildReport } from '../../../migration/report/build.ts';
import { decisionOf, verdictWord } from '../../../migration/report/decision.ts';
import { compareReports } from '../../../migration/report/diff.ts';
import type { Report } from '../../../migration/report/model.ts';
import { parseReport } from '../../../migration/report/parse.ts';
import { comparisonHeadline, reportText } from '../../../migration/report/report-text.ts';
import type { RunFacts } from '../../../migration/report/run-facts.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { projectRoot } from '../../support/agent-process.ts';
import { facts, syntheticEvidence, type Process } from './synthetic.ts';

function report(
  id: string,
  given: Partial<Process>,
  operations: Partial<RunFacts['operations']> = {},
): Report {
  const run = facts({ id });
  return buildReport(syntheticEvidence(given), { ...run, operations: { ...run.operations, ...operations } });
}

const clean = report('before', {});

test.each([
  ['writes that bypass the gateways', {}, { bypassWrites: 44 }, 'clients write to Consul directly'],
  ['a late copy', {}, { tailLagP99Ms: 3000 }, 'replication from Consul is late'],
  ['many brief differences', { transient: 0.25, reads: 3000 }, {}, 'replication from Consul is late'],
  ['a slow link to Consul', { sourceMs: 300 }, {}, 'Consul, or the link to it, is slow'],
  ['calls of refused endpoints', {}, { unsupportedCalls: 3 }, 'clients use endpoints'],
])('the diff says WORSE for %s, and names the cause', (_, process, operations, cause) => {
  const comparison = compareReports(
    clean,
    report('after', { seed: 2, ...process }, operations),
    defaultThresholds,
  );
  expect(comparison.result).toBe('worse');
  expect(comparisonHeadline(comparison)).toContain(`Likely cause: ${cause}`);
});

test('a gate that turns red makes the diff WORSE', () => {
  const after = report('after', { seed: 2 }, { repairQueue: { length: 1, oldestMs: 10 } });
  expect(compareReports(clean, after, defaultThresholds).reasons).toEqual([
    'gate report-repair-queue: green before, red after',
  ]);
  const unsure = report('before', {}, { repairQueue: null });
  expect(compareReports(unsure, after, defaultThresholds).result).toBe('worse');
});

test.each<
  readonly [what: string, before: Partial<RunFacts['operations']>, after: Partial<RunFacts['operations']>]
>([
  ['a lag that is no longer known', {}, { tailLagP99Ms: null }],
  ['a gate that is no longer known', {}, { terms: [] }],
  ['a high lag that was not known before', { tailLagP99Ms: null }, { tailLagP99Ms: 4000 }],
  ['an improvement beside a figure that is no longer known', { bypassWrites: 44 }, { copyTroubles: null }],
])('%s makes the diff UNKNOWN, and neither SAME nor BETTER', (_, before, after) => {
  const comparison = compareReports(
    report('before', {}, before),
    report('after', { seed: 2 }, after),
    defaultThresholds,
  );
  expect(comparison).toMatchObject({ result: 'unknown', exitCode: 4 });
});

test.each(['de4e47c', '64beaa3b', 'f88db4f2'])(
  'a report of %s is shown, and compares with one of today in both orders',
  (release) => {
    const read = parseReport(
      readFileSync(join(projectRoot(), 'test/released', release, 'report.json'), 'utf8'),
    );
    if (!read.ok) throw new Error(read.error);
    const old = read.value;
    expect(reportText(old)).toContain('What clients would notice');
    const late = report('late', {}, { bypassWrites: 44 + 3 * (old.operations?.bypassWrites ?? 0) });
    const compared = (a: Report, b: Report): string =>
      comparisonHeadline(compareReports(a, b, defaultThresholds, { force: true }));
    expect(compared(old, late)).toMatch(/^WORSE/);
    expect(compared(late, old)).not.toMatch(/^(SAME|BETTER)/);
    expect(compared(old, old)).toMatch(/^SAME/);
  },
);

test('paused replication refuses local-reads', () => {
  const paused = report('paused', {}, { copyTroubles: ['kv "": replication is paused (maintenance)'] });
  expect(decisionOf(paused)).toMatchObject({ answer: 'no', gates: ['copy-trouble'] });
});

test('a copy that is 8 s late refuses local-reads, and the report is not headed EQUAL', () => {
  const late = report('late', {}, { tailLagP99Ms: 8000 });
  expect(decisionOf(late)).toMatchObject({ answer: 'no', phase: 'local-reads', gates: ['tail-lag'] });
  expect(verdictWord(late)).toBe('NOT READY');
});

function unrehearsedIn(phase: 'local-reads' | 'cutover' | 'final'): Report {
  const run = facts();
  const rules = run.rules.map((rule) => ({ ...rule, phase }));
  return buildReport(syntheticEvidence(), {
    ...run,
    rules,
    operations: { ...run.operations, rehearsals: [] },
  });
}

test('a missing rehearsal is no obstacle, since `migrate run` makes it', () => {
  const unrehearsed = unrehearsedIn('local-reads');
  expect(unrehearsed.gate?.find(({ name }) => name === 'rehearsed')?.state).toBe('red');
  expect(decisionOf(unrehearsed)).toMatchObject({ answer: 'yes', phase: 'cutover' });
});

test('after the cutover and after finish, the report names that state', () => {
  expect(verdictWord(unrehearsedIn('cutover'))).toBe('CUT OVER');
  expect(verdictWord(unrehearsedIn('final'))).toBe('FINISHED');
});
