import { expect, test } from '@jest/globals';
import { buildReport } from '../../../migration/report/build.ts';
import { decisionOf, verdictWord } from '../../../migration/report/decision.ts';
import { compareReports } from '../../../migration/report/diff.ts';
import type { Report } from '../../../migration/report/model.ts';
import { comparisonHeadline } from '../../../migration/report/report-text.ts';
import type { RunFacts } from '../../../migration/report/run-facts.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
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
  const after = report('after', { seed: 2 }, { copyTroubles: ['kv "": Consul has no leader'] });
  expect(compareReports(clean, after, defaultThresholds).reasons).toEqual([
    'gate report-copy-trouble: green before, red after',
  ]);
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
