import { expect, test } from '@jest/globals';
import { buildReport } from '../../../migration/report/build.ts';
import { decisionOf } from '../../../migration/report/decision.ts';
import type { Report } from '../../../migration/report/model.ts';
import { reportText } from '../../../migration/report/report-text.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { must } from '../../../src/kernel/assert.ts';
import { facts, healthy, syntheticEvidence, type Process } from './synthetic.ts';

interface Site extends Partial<Process> {
  /** Hosts with Consul's agent. */
  readonly direct?: number;
  readonly hasCatalog?: boolean;
  readonly windowMs?: number;
}

/** A report of a quiet site after an hour in `local-reads`. */
function reportOf({ direct = 0, hasCatalog = true, windowMs = 86_400_000, ...given }: Site): Report {
  const process = { ...healthy, hours: 1, reads: 3000, ...given };
  const known = facts({}, process);
  const rules = known.rules.map((rule) => ({ ...rule, phase: 'local-reads' as const }));
  const built = buildReport(
    syntheticEvidence(process),
    { ...known, rules },
    {
      ...defaultThresholds,
      gate: { ...defaultThresholds.gate, windowMsMin: windowMs },
    },
  );
  const phases = must(built.run.phases);
  const catalog = hasCatalog ? [{ ...must(phases[0]), of: 'catalog', prefix: '' }] : [];
  return {
    ...built,
    run: { ...built.run, phases: [...phases, ...catalog] },
    coverage: { ...built.coverage, hosts: { swapped: 0, direct } },
  };
}

test("while hosts run Consul's agent, a report judges their swaps and does not advise the cutover", () => {
  const redStepGates = [{ name: 'no-client-agents', detail: 'it is red' }];
  const text = reportText({ ...reportOf({ direct: 3 }), redStepGates });
  expect(text.split('\n')[0]).toMatch(/Yes, 3 hosts with Consul's agent may be swapped\./);
  expect(text).not.toMatch(/-to cutover|23 h|no-client-agents/);
});

test('a lasting difference stops the swaps', () => {
  expect(reportText(reportOf({ direct: 1, persistent: 0.01 }))).toMatch(
    /^DIFFERENT: No, 1 host with Consul's agent may not be swapped\. The gate report-persistent is red/,
  );
});

test.each<readonly [string, Site]>([
  ['all hosts are swapped', {}],
  ['only keys are migrated', { direct: 3, hasCatalog: false }],
])('the cutover is next if %s', (_, site) => {
  expect(decisionOf(reportOf(site))).toMatchObject({ answer: 'not-yet', phase: 'cutover' });
});

test('a quiet site waits for no longer than its report_window', () => {
  expect(decisionOf(reportOf({ windowMs: 60_000 }))).toMatchObject({ answer: 'yes' });
  expect(decisionOf(reportOf({ windowMs: 7_200_000 }))?.waitMs).toBeLessThanOrEqual(3_660_000);
});

test('-evidence 30m is advised only if it is less than the window', () => {
  expect(reportText(reportOf({}))).toContain('-evidence 30m');
  expect(reportText(reportOf({ hours: 0.1, windowMs: 1_200_000 }))).toMatch(/^(?![^]*-evidence)Not yet/);
});
