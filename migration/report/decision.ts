import { plural } from '../../compat/text/format.ts';
import type { RuleRef } from './evidence/window.ts';
import { comparedRules, gateLine, ruleName, thinEvidenceText } from './gates.ts';
import { type Gate, type Report } from './model.ts';
import { clockText, msText } from './number-text.ts';
import { failingKinds } from './responses.ts';
import { reportRowOf } from './gate-table.ts';

export type Decision = NonNullable<Report['decision']>;

/** Whether the report allows the next step. Undefined: it is a trial's, or about no rule in `shadow` or `local-reads`. */
export function decisionOf(report: Report): Decision | undefined {
  if (nextRules(report).length === 0 || report.run.trial === true) return undefined;
  const stopping = stoppingGates(report);
  const gates = [...stopping, ...redStepGates(report)].map(({ name }) => name);
  const isRefused = stopping.some(refuses);
  const waits = stopping.flatMap(({ waitMs }) => waitMs ?? []);
  return {
    answer: isRefused ? 'no' : gates.length > 0 ? 'not-yet' : 'yes',
    phase: nextStep(report),
    gates,
    waitMs: isRefused || waits.length === 0 ? null : Math.max(...waits),
  };
}

/** The rules whose step comes next: those in `shadow` before those in `local-reads`. */
export function nextRules(report: Report): readonly (RuleRef & { readonly phase: string })[] {
  const rules = comparedRules(report);
  const shadowed = rules.filter(({ phase }) => phase === 'shadow');
  return shadowed.length > 0 ? shadowed : rules;
}

/** The catalog has no cutover while hosts run Consul's agent, so their swaps come first. */
function nextStep(report: Report): 'local-reads' | 'swap-hosts' | 'cutover' {
  const rules = nextRules(report);
  if (rules[0]?.phase === 'shadow') return 'local-reads';
  const hasAgents = (report.coverage.hosts?.direct ?? 0) > 0;
  return hasAgents && rules.some(({ of }) => of === 'catalog') ? 'swap-hosts' : 'cutover';
}

/** A saved report may have those of the cutover, where the swaps are next. */
function redStepGates(report: Report): NonNullable<Report['redStepGates']> {
  return report.decision?.phase === nextStep(report) ? (report.redStepGates ?? []) : [];
}

/** A red gate about the evidence, such as its age, says nothing against the gateways. Nor does one that turns green with time. */
function refuses({ name, state, waitMs }: Gate): boolean {
  return state === 'red' && waitMs === undefined && !isOfEvidence(name);
}

function isOfEvidence(name: string): boolean {
  const row = reportRowOf(name);
  return row !== undefined && row.diff === undefined;
}

/**
 * The gates of a report that count for a step. The report's answer and the step itself both come from here. The step to
 * `local-reads` is easily undone, so too little evidence does not stop it.
 */
export function gatesForStep(report: Report, isCutover: boolean): readonly Gate[] {
  const all = (report.gate ?? []).filter(({ state }) => state !== 'off');
  if (isCutover) return all;
  return all
    .filter(({ name }) => reportRowOf(name)?.steps?.includes('local-reads'))
    .map((each) => (each.state === 'unknown' ? { ...each, state: 'green', why: '' } : each));
}

/**
 * The gates of the report that stop the next step, red ones first. A swap lets a host's clients read at the gateways, so it has the
 * gates of `local-reads`.
 */
function stoppingGates(report: Report): readonly Gate[] {
  const gates = gatesForStep(report, nextStep(report) === 'cutover');
  const stopping = gates.filter((gate) => !isLeftToRun(report, gate));
  return (['red', 'unknown'] as const).flatMap((wanted) => stopping.filter(({ state }) => state === wanted));
}

/** `migrate run` rehearses and compares every entry by itself. Only a full comparison that went badly is an obstacle. */
function isLeftToRun({ coverage: { sweeps = [] } }: Report, { name }: Gate): boolean {
  const clears = reportRowOf(name)?.clears;
  if (clears !== 'verify') return clears === 'rehearse';
  return sweeps.every(
    (each) => each.failure === '' && !each.filtered && each.persistent + each.unchecked === 0,
  );
}

/** Whether a gate only needs time, or a step of `migrate run`. What a whole window has left undecided needs an operator. */
export function isWaiting(report: Report, gate: Gate): boolean {
  if (gate.state === 'green' || gate.state === 'off') return false;
  const isEarly = report.gate?.some(({ name, state }) => name === 'window' && state === 'unknown') === true;
  const lacksReads = gate.state === 'unknown' && followWindow.has(gate.name) && isEarly;
  // Lag or a bypassing write of the last minute is likely to recur.
  const lastAt = report.operations?.[gate.name === 'tail-lag' ? 'lastLateAt' : 'lastBypassAt'] ?? '';
  const isOver = gate.state !== 'red' || Date.parse(report.run.finishedAt) - Date.parse(lastAt) > 60_000;
  return lacksReads || (gate.waitMs !== undefined && isOver) || isLeftToRun(report, gate);
}

/** The response to "may we take the next step?" as a sentence. */
export function decisionText(report: Report): string {
  const decision = decisionOf(report);
  if (decision === undefined) {
    if (report.run.trial === true) return trialText(report);
    if (endOf(report) !== undefined) return endText(report);
    if (report.run.mode === 'shadow')
      return 'No prefix is in shadow or local-reads, so there is no step to judge.';
    return sweepTexts[report.verdict.result];
  }
  const { answer, phase, waitMs } = decision;
  const [who, step] =
    phase === 'swap-hosts'
      ? [`${plural(report.coverage.hosts?.direct ?? 0, 'host')} with Consul's agent`, 'be swapped']
      : [namesOf(nextRules(report)), `go to ${phase}`];
  if (answer === 'yes')
    return `Yes, ${who} may ${step}.${phase === 'swap-hosts' ? ' The cutover is judged after that.' : ''}`;
  if (answer === 'no')
    return `No, ${who} may not ${step}. The gate report-${stoppingGates(report).find(refuses)?.name} is red.`;
  if (waitMs === null) return `Not yet: ${who} may ${step} once the open gates are green.`;
  const at = clockText(
    new Date(Date.parse(report.run.finishedAt) + waitMs).toISOString(),
    report.run.finishedAt,
  );
  return `Not yet: ${who} may ${step} in about ${msText(Math.max(1000, waitMs))}, at ${at}, if nothing differs until then.`;
}

function namesOf(rules: readonly RuleRef[]): string {
  return rules.length > 3 ? `${rules.length} prefixes` : rules.map(ruleName).join(' and ');
}

/** The rules for which the gateways are authoritative. */
export function endedRules({ run }: Report): readonly (RuleRef & { readonly phase: string })[] {
  return (run.phases ?? []).filter(({ phase }) => phase === 'cutover' || phase === 'final');
}

/** `final`: every rule is in that phase. Undefined: nothing is cut over, or reads are still compared under some rule. */
export function endOf(report: Report): 'cutover' | 'final' | undefined {
  if (endedRules(report).length === 0 || comparedRules(report).length > 0) return undefined;
  return (report.run.phases ?? []).every(({ phase }) => phase === 'final') ? 'final' : 'cutover';
}

function endText(report: Report): string {
  const rules = endedRules(report);
  const rollback = rules.some(({ phase }) => phase === 'cutover') ? ', and a rollback is possible' : '';
  const state =
    endOf(report) === 'final' && report.run.scope === undefined
      ? 'The migration is finished.'
      : `The gateways are authoritative for ${namesOf(rules)}${rollback}.`;
  return `${state} Reads were compared only before the cutover. The counts of responses include the time after it.`;
}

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

/** The verdict in capitals. Too few reads for the bound of a cutover do not cast doubt on a step that does not need that bound. */
export function verdictWord(report: Report): string {
  const { result } = report.verdict;
  const end = endOf(report);
  if (end !== undefined) return end === 'final' ? 'FINISHED' : 'CUT OVER';
  // Equal responses do not justify the step while a gate blocks it.
  if (result !== 'different' && decisionOf(report)?.answer === 'no') return 'NOT READY';
  const needsNoBound = report.run.trial === true || decisionOf(report)?.answer === 'yes';
  if (result !== 'unknown' || !needsNoBound) return result.toUpperCase();
  return report.totals.compared === 0 ? 'NO READS SO FAR' : 'NO LASTING DIFFERENCE SO FAR';
}

/** Why the response is not yes, and on what it rests where that is not the usual. */
export function decisionReasons(report: Report): readonly string[] {
  const { run, verdict } = report;
  if (decisionOf(report) === undefined)
    return run.mode === 'sweep' && verdict.result === 'unknown'
      ? verdict.reasons
      : run.trial === true
        ? failingKinds(report)
        : [];
  const stopping = stoppingGates(report);
  const has = (name: string): boolean => stopping.some((gate) => gate.name === name);
  // Other gates repeat these two: they are about the same differences, or are green once the window is long enough.
  const repeats = ({ name, state }: Gate): boolean =>
    (name === 'non-transient' && has('persistent')) ||
    (state === 'unknown' && followWindow.has(name) && has('window'));
  // Reports before 1.4 have bare figures where later ones have sentences.
  const line = (gate: Gate): string =>
    (report.minor ?? 0) < 4 ? `${gate.title}: ${gate.observed} (required: ${gate.limit})` : gateLine(gate);
  const reasons = stopping
    .filter((gate) => !repeats(gate))
    .map((gate) => `report-${gate.name}: ${line(gate)}${isWaiting(report, gate) ? ' (waiting)' : ''}`);
  reasons.push(...redStepGates(report).map(({ name, detail }) => `${name}: ${detail}`));
  const thin = stopping.length === 0 ? thinEvidenceText(report) : undefined;
  if (thin !== undefined) reasons.push(`Warning: ${thin}.`);
  const sweep = report.gate?.find(
    ({ name, state }) => name === 'sweep' && ['red', 'unknown'].includes(state),
  );
  if (sweep !== undefined && stopping.length === 0 && decisionOf(report)?.phase === 'cutover')
    reasons.push(`Note: ${line(sweep)}.`);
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
