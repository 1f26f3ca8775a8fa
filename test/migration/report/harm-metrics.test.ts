import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { releases } from '../../support/released.ts';
import { buildReport } from '../../../migration/report/build.ts';
import { rateOf } from '../../../migration/report/counts.ts';
import { decisionOf, verdictWord } from '../../../migration/report/decision.ts';
import { compareReports } from '../../../migration/report/diff.ts';
import { reportGateNames } from '../../support/report-gates.ts';
import { evaluateGates } from '../../../migration/report/gate-table.ts';
import type { GateState, Report } from '../../../migration/report/model.ts';
import { parseReport } from '../../../migration/report/parse.ts';
import { comparisonHeadline, reportText } from '../../../migration/report/report-text.ts';
import type { RunFacts } from '../../../migration/report/run-facts.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { must } from '../../../src/kernel/assert.ts';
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
  ['slower gateways', { hereMs: 30 }, {}, "the gateways' machines are busier"],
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

/** The headline for two reports that are equal apart from the given fields. */
function headline(before: Partial<Report>, after: Partial<Report>): string {
  const base: Report = { ...clean, lin: undefined, gamma: undefined };
  const next = { ...base, run: { ...base.run, id: 'after' }, ...after };
  return comparisonHeadline(compareReports({ ...base, ...before }, next, defaultThresholds));
}

test.each(reportGateNames.filter((name) => name !== 'responses'))('the diff judges the gate %s', (name) => {
  const gate = (state: GateState): Partial<Report> => ({
    gate: [{ name, title: name, state, observed: state, limit: '', why: '' }],
  });
  const isOfEvidence = ['age', 'complete', 'rehearsed', 'sweep', 'window'].includes(name);
  expect(headline(gate('green'), gate('green'))).toMatch(/^SAME/);
  expect(headline(gate('green'), gate('red'))).toMatch(
    new RegExp(isOfEvidence ? `^UNKNOWN.*report-${name}` : `^WORSE.*report-${name}.*Likely cause`),
  );
  for (const was of ['green', 'red', 'unknown'] as const)
    for (const is of ['unknown', 'off'] as const)
      expect(headline(gate(was), gate(is))).toMatch(/^(UNKNOWN|NO REGRESSION FOUND)/);
});

const guarantee = (of: 'readYourWrites' | 'monotonicReads', violations: number, checked: number) => {
  const sessions = must(clean.sessions);
  const counted = { ...sessions[of], violations, checked, rate: rateOf(violations, checked) };
  return { sessions: { ...sessions, [of]: counted } };
};
const covered = (of: string, compared: number): Partial<Report> => ({
  coverage: { ...clean.coverage, shares: { [of]: { compared, seen: 200 } } },
});

test.each<readonly [what: string, before: Partial<Report>, after: Partial<Report>]>([
  ['own writes that are missed', guarantee('readYourWrites', 1, 50), guarantee('readYourWrites', 3, 50)],
  ['reads that go back', guarantee('monotonicReads', 1, 50), guarantee('monotonicReads', 3, 50)],
  ['own writes that are no longer checked', {}, guarantee('readYourWrites', 0, 0)],
  [
    'reads that fail',
    { totals: { ...clean.totals, compared: 20_000 } },
    { totals: { ...clean.totals, compared: 20_000, errors: { source: 0, target: 2 } } },
  ],
  ['fewer compared clients', covered('clients', 200), covered('clients', 20)],
  ['fewer compared keys', covered('keys', 200), covered('keys', 20)],
])('a line of the first screen that may be worse makes the diff UNKNOWN: %s', (_, before, after) => {
  expect(headline(before, after)).toMatch(/^UNKNOWN/);
});

test('a rate with too few samples is called neither SAME nor BETTER', () => {
  const few = guarantee('readYourWrites', 0, 50);
  const bypassed = { operations: { ...must(clean.operations), bypassWrites: 44 } };
  expect(headline(bypassed, {})).toMatch(/^BETTER/);
  for (const before of [few, { ...few, ...bypassed }])
    expect(headline(before, few)).toMatch(/^NO REGRESSION FOUND: .* 1 more had too little data/);
});

test.each([
  [1.5, 'shadow', 'same'],
  [3, 'shadow', 'worse'],
  // In `shadow` a gateway times look-ups, and in `local-reads` whole requests.
  [30, 'local-reads', 'not compared'],
])('a median latency of %d ms in %s, after 0.6 ms in shadow, is %s', (hereMs, phase, verdict) => {
  const after = report('after', { seed: 2, hereMs });
  const run = { ...after.run, phases: after.run.phases?.map((rule) => ({ ...rule, phase })) };
  const { metrics } = compareReports(clean, { ...after, run }, defaultThresholds);
  expect(metrics.find(({ name }) => name === 'latency:p50')?.verdict ?? 'not compared').toBe(verdict);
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
  ['a figure that has doubled', { bypassWrites: 44 }, { bypassWrites: 88 }],
  [
    'a red gate with another figure',
    { repairQueue: { length: 1, oldestMs: 10 } },
    { repairQueue: { length: 900, oldestMs: 10 } },
  ],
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

test.each(releases)('a report of %s is shown, and compares with one of today in both orders', (release) => {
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
});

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

test('a missing full comparison is no obstacle either, but a failed one is', () => {
  const ready = unrehearsedIn('local-reads');
  const swept = (sweeps: Report['coverage']['sweeps']): Report => {
    const changed = { ...ready, coverage: { ...ready.coverage, sweeps } };
    return { ...changed, gate: evaluateGates(changed, defaultThresholds, Date.parse(ready.run.finishedAt)) };
  };
  expect(reportText(swept([]))).toMatch(/: Yes, .*\n +Note: there is no full comparison/);
  const failed = ready.coverage.sweeps?.map((sweep) => ({ ...sweep, failure: 'Consul went away' }));
  expect(decisionOf(swept(failed))).toMatchObject({ answer: 'not-yet', gates: ['sweep'] });
});

test('after the cutover and after finish, the report names that state', () => {
  expect(verdictWord(unrehearsedIn('cutover'))).toBe('CUT OVER');
  expect(reportText(unrehearsedIn('cutover'))).toMatch(/grapevine migrate finish +#/);
  expect(verdictWord(unrehearsedIn('final'))).toBe('FINISHED');
});

test('a first report without reads does not keep the second from showing that nothing differs', () => {
  const [none, many] = [report('before', { reads: 0 }), report('after', { seed: 2 })];
  expect(compareReports(none, many, defaultThresholds).exitCode).toBe(0);
  expect(compareReports(many, none, defaultThresholds).exitCode).toBe(4);
});

const ago = (seconds: number): string =>
  new Date(Date.parse(clean.run.finishedAt) - seconds * 1000).toISOString();

test.each([
  ['ended with the last swap', 61, 60, 0],
  ['went on after it', 20, 60, 1],
  ['may still go on', 1, 2, 1],
])('direct writes that %s', (_, writtenAgo, swappedAgo, exitCode) => {
  const operations = { bypassWrites: 9, lastBypassAt: ago(writtenAgo), lastSwapAt: ago(swappedAgo) };
  expect(compareReports(clean, report('after', { seed: 2 }, operations), defaultThresholds).exitCode).toBe(
    exitCode,
  );
});

test('a site that only has to wait after a direct write reads "Not yet", and until when', () => {
  const made = report('waiting', {}, { bypassWrites: 1, lastBypassAt: ago(60) });
  const phases = made.run.phases?.map((rule) => ({ ...rule, phase: 'local-reads' }));
  const waiting = { ...made, run: { ...made.run, phases } };
  expect(reportText(waiting)).toMatch(/^Not yet: .* in about .*, at .*\d\d:\d\d:\d\d/);
});
