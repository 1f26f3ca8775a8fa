import type { RuleRef } from './evidence/window.ts';
import { comparedRules, localReadsGates, ruleName } from './gates.ts';
import type { Gate, Report } from './model.ts';
import { msText } from './number-text.ts';

export type Decision = NonNullable<Report['decision']>;

/** Gates that a command turns green: their being red says nothing against the gateways. */
const chores: ReadonlySet<string> = new Set(['rehearsed', 'sweep', 'age']);

/** Whether the report allows the next step. Undefined: it is a trial's, or about no rule in `shadow` or `local-reads`. */
export function decisionOf(report: Report): Decision | undefined {
  const [first] = nextRules(report);
  if (first === undefined || report.run.trial === true) return undefined;
  const stopping = stoppingGates(report);
  const isRefused = stopping.some(({ name, state }) => state === 'red' && !chores.has(name));
  const waits = stopping.flatMap(({ waitMs }) => waitMs ?? []);
  return {
    answer: isRefused ? 'no' : stopping.length > 0 ? 'not-yet' : 'yes',
    phase: first.phase === 'shadow' ? 'local-reads' : 'cutover',
    gates: stopping.map(({ name }) => name),
    waitMs: isRefused || waits.length === 0 ? null : Math.max(...waits),
  };
}

/** The rules whose step comes next: those in `shadow` before those in `local-reads`. */
export function nextRules(report: Report): readonly (RuleRef & { readonly phase: string })[] {
  const rules = comparedRules(report);
  const shadowed = rules.filter(({ phase }) => phase === 'shadow');
  return shadowed.length > 0 ? shadowed : rules;
}

/** The gates of the report that stop the next step, red ones first. */
export function stoppingGates(report: Report): readonly Gate[] {
  const all = report.gate ?? [];
  const gates = nextRules(report)[0]?.phase === 'shadow' ? localReadsGates(all) : all;
  // `migrate run` rehearses by itself, so a missing rehearsal is no obstacle.
  const stopping = gates.filter(({ name }) => name !== 'rehearsed');
  return (['red', 'unknown'] as const).flatMap((wanted) => stopping.filter(({ state }) => state === wanted));
}

/** The answer to "may we take the next step?" as a sentence. */
export function decisionText(report: Report): string {
  const decision = decisionOf(report);
  if (decision === undefined) {
    if (report.run.trial === true) return trialText(report);
    if (endOf(report) !== undefined) return endTexts[endOf(report) ?? 'cutover'];
    if (report.run.mode === 'shadow')
      return 'No prefix is in shadow or local-reads, so there is no step to judge.';
    return sweepTexts[report.verdict.result];
  }
  const { answer, phase, waitMs } = decision;
  const rules = nextRules(report);
  const names = rules.length > 3 ? `${rules.length} prefixes` : rules.map(ruleName).join(' and ');
  if (answer === 'yes') return `Yes, ${names} may go to ${phase}.`;
  if (answer === 'no') return `No, ${names} may not go to ${phase}.`;
  if (waitMs === null) return `Not yet: ${names} may go to ${phase} once the open gates are green.`;
  return `Not yet: ${names} may go to ${phase} in about ${msText(Math.max(1000, waitMs))}, if nothing differs until then.`;
}

/** Undefined: Consul is still authoritative for something. */
export function endOf({ run }: Report): keyof typeof endTexts | undefined {
  const phases = (run.phases ?? []).map(({ phase }) => phase);
  if (phases.length === 0 || phases.some((phase) => phase !== 'cutover' && phase !== 'final'))
    return undefined;
  return phases.includes('cutover') ? 'cutover' : 'final';
}

const endTexts = {
  cutover:
    'The gateways are authoritative, and a rollback is possible. The figures are those from before the cutover.',
  final: 'The migration is finished. The figures are those from before the cutover.',
} as const;

function trialText({ totals, verdict }: Report): string {
  if (verdict.result === 'different')
    return 'A gateway would have given clients other responses than Consul did.';
  if ((totals.open ?? 0) > 0) return 'Some responses differed, and it is not known yet whether that lasts.';
  return totals.compared === 0
    ? 'No client read keys or services through the trial gateway.'
    : 'A gateway would have given clients the same responses as Consul did.';
}

const sweepTexts = {
  equal: 'Consul and the gateway have the same entries.',
  different: 'Consul and the gateway have different entries.',
  unknown: 'Not every entry could be compared.',
} as const;

/** The verdict in capitals. Too few reads for the bound of a cutover is no doubt about a step that does not need it. */
export function verdictWord(report: Report): string {
  const { result } = report.verdict;
  const end = endOf(report);
  if (end !== undefined && result !== 'different') return end === 'final' ? 'FINISHED' : 'CUT OVER';
  // Equal responses are no reason to go on while a gate refuses the step.
  if (result !== 'different' && decisionOf(report)?.answer === 'no') return 'NOT READY';
  const needsNoBound = report.run.trial === true || decisionOf(report)?.answer === 'yes';
  if (result !== 'unknown' || !needsNoBound) return result.toUpperCase();
  return report.totals.compared === 0 ? 'NO READS SO FAR' : 'NO LASTING DIFFERENCE SO FAR';
}

/** Why the answer is not yes, and on what it rests where that is not the usual. */
export function decisionReasons(report: Report): readonly string[] {
  const { run, verdict } = report;
  if (decisionOf(report) === undefined)
    return run.mode === 'sweep' && verdict.result === 'unknown' ? verdict.reasons : [];
  const stopping = stoppingGates(report);
  const has = (name: string): boolean => stopping.some((gate) => gate.name === name);
  // Other gates repeat these two: they are about the same differences, or are green once the window is long enough.
  const repeats = ({ name, state }: Gate): boolean =>
    (name === 'non-transient' && has('persistent')) ||
    (state === 'unknown' && followWindow.has(name) && has('window'));
  const reasons = stopping
    .filter((gate) => !repeats(gate))
    .map(
      ({ name, title, observed, limit }) => `${title}: ${observed} (gate report-${name} requires: ${limit}).`,
    );
  if (run.window?.kind !== 'chosen') return reasons;
  return [
    ...reasons,
    'This answer is for the chosen window alone. A step is judged by all evidence since the last restart.',
  ];
}

const followWindow: ReadonlySet<string> = new Set([
  'non-transient',
  'sessions',
  'staleness',
  'dropped',
  'access',
  'persistent',
]);
