import type { GateRow } from '../gate.ts';
import * as judges from './gates.ts';
import type { Gate, Report } from './model.ts';
import type { GateLimits, Thresholds } from './thresholds.ts';

// The rows of ../gates/table.ts that need nothing but a report, which may be a saved one. There they are named `report-NAME`.

export interface ReportRow extends Omit<GateRow, 'steps'> {
  /** If omitted: only the cutover. */
  readonly steps?: GateRow['steps'];
  readonly judge: judges.ReportJudge;
  readonly limits?: readonly (keyof GateLimits)[];
  /** A step has this gate in its place, with the values of the moment. */
  readonly inStepsAs?: string;
  /**
   * For `report diff`: the likely cause of the gate turning red, and whether another metric judges its figure (`rate`: also in a
   * short window). If omitted: the gate is about the evidence, so red means that a report proves less, and not that clients get less.
   * Null: the diff leaves the gate to metrics of its own.
   */
  readonly diff?: { readonly cause: string; readonly judgedAs?: 'rate' | 'figure' } | null;
}

const thenRestart = (fix: string): string =>
  `${fix} Then begin a new window with \`migrate report -restart -reason TEXT\`.`;

export const reportRows: readonly ReportRow[] = [
  {
    name: 'persistent',
    question: 'responses',
    judge: judges.persistentGate,
    requires: 'No difference between Consul and the gateways has outlasted all re-checks.',
    remedy: thenRestart('`migrate report -reveal` names the keys and the likely cause. Fix it.'),
    limits: ['persistentMax'],
    steps: ['local-reads', 'cutover'],
    diff: { cause: 'a change did not reach the gateways', judgedAs: 'rate' },
  },
  {
    name: 'access',
    question: 'access',
    judge: judges.accessGate,
    requires: 'Both sides refuse and hide the same for each token.',
    remedy: thenRestart('Check the policies of the token that the report names.'),
    limits: ['accessMax'],
    steps: ['local-reads', 'cutover'],
    diff: { cause: "Consul and the gateways give this client's token different permissions" },
  },
  {
    name: 'non-transient',
    question: 'responses',
    judge: judges.nonTransientGate,
    requires: 'Enough reads were compared to show that lasting differences are rare.',
    remedy: thenRestart(
      'Wait while clients read; at a quiet site one whole window is enough. If reads have differed, fix the cause.',
    ),
    limits: ['nonTransientUpperMax', 'followTraffic'],
    diff: { cause: 'a change did not reach the gateways', judgedAs: 'rate' },
  },
  {
    name: 'noise',
    question: 'evidence',
    judge: judges.noiseGate,
    requires: 'Consul agrees with itself when it is asked twice.',
    remedy: thenRestart("Check that none of Consul's servers lags behind."),
    limits: ['noiseMax'],
    diff: { cause: "Consul's servers disagree with each other" },
  },
  {
    name: 'sweep',
    question: 'evidence',
    judge: judges.sweepGate,
    requires: 'Every entry was compared recently, and none differed.',
    remedy: 'Run `migrate verify`. `migrate run` does that by itself.',
    limits: ['sweepAgeMsMax', 'sweepChangedMax'],
    clears: 'verify',
  },
  {
    name: 'sessions',
    question: 'responses',
    judge: judges.sessionsGate,
    requires:
      'Clients read their own writes at the gateway where they wrote, and no older value again at the same gateway. Reads with `?stale` are not judged.',
    remedy: thenRestart(
      'Consul serves these reads. Check whether it was restored, and that no cache stands between it and the gateways.',
    ),
    limits: ['violationsMax', 'sessionChecksMin'],
    steps: ['local-reads', 'cutover'],
    diff: { cause: 'Consul, or a cache before it, served old values', judgedAs: 'rate' },
  },
  {
    name: 'staleness',
    question: 'lag',
    judge: judges.stalenessGate,
    requires: "99 % of the gateways' responses were not far behind Consul.",
    remedy: thenRestart('Check the links to Consul and between the gateways.'),
    limits: ['stalenessP99MsMax', 'stalenessReadsMin'],
    diff: { cause: 'changes reach the gateways late', judgedAs: 'rate' },
  },
  {
    name: 'repair-queue',
    question: 'repairs',
    judge: judges.repairQueueGate,
    requires: 'No key waits for repair.',
    remedy: 'Wait. Repairs run by themselves while Consul responds.',
    limits: ['repairQueueMax'],
    inStepsAs: 'repair-queue-empty',
    diff: { cause: 'writes at Consul had an unknown outcome' },
  },
  {
    name: 'repair-oldest',
    question: 'repairs',
    judge: judges.repairOldestGate,
    requires: 'No key has waited long for repair.',
    remedy: 'Check that the gateways reach Consul.',
    limits: ['repairOldestMsMax'],
    clears: 'wait',
    diff: { cause: 'writes at Consul had an unknown outcome' },
  },
  {
    name: 'tail-lag',
    question: 'lag',
    judge: judges.replicationLagGate,
    requires: 'Replication kept up for 99 % of the last ten minutes in `shadow` or `local-reads`.',
    remedy:
      "Remove the cause that the gate names: the gateway's core, its own bound on requests, Consul, or the link. The gate passes within ten minutes after the last delay, and `migrate run` waits for that.",
    limits: ['tailLagP99MsMax'],
    steps: ['local-reads', 'cutover'],
    clears: 'wait',
    diff: { cause: 'replication from Consul is late', judgedAs: 'figure' },
  },
  {
    name: 'copy-trouble',
    question: 'replication',
    judge: judges.copyGate,
    requires: 'Replication has no problem, is not paused, and holds no deletions back.',
    remedy: 'Fix the problem that `migrate status` names.',
    steps: ['local-reads', 'cutover'],
    clears: 'wait',
    diff: { cause: 'replication has a problem', judgedAs: 'figure' },
  },
  {
    name: 'bypass-writes',
    question: 'writers',
    judge: judges.bypassWritesGate,
    requires: 'No client wrote directly at Consul within `migration.bypass_window` (10m).',
    remedy:
      '`migrate status` names the keys. Point their writers at a gateway. `migrate run` waits until the last such write is that old.',
    limits: ['bypassWritesMax'],
    diff: {
      cause: 'clients write to Consul directly (`grapevine migrate status` names the keys)',
      judgedAs: 'figure',
    },
  },
  {
    name: 'held-locks',
    question: 'locks',
    judge: judges.heldLocksGate,
    requires: 'Few locks are held.',
    remedy: 'Have the holders release them.',
    limits: ['heldLocksMax'],
    inStepsAs: 'no-held-locks',
    diff: { cause: 'clients hold more locks' },
  },
  {
    name: 'unsupported-calls',
    question: 'dependents',
    judge: judges.unsupportedCallsGate,
    requires: 'No client used an endpoint that only Consul has.',
    remedy: thenRestart('`migrate plan` names the endpoints and their hosts. Change or stop those clients.'),
    limits: ['unsupportedCallsMax'],
    diff: {
      cause: 'clients use endpoints that the gateways do not have (`grapevine migrate plan` names them)',
      judgedAs: 'figure',
    },
  },
  {
    name: 'dropped',
    question: 'evidence',
    judge: judges.droppedGate,
    requires: 'Few sampled reads were dropped without a comparison.',
    remedy: thenRestart('Lower `migration.shadow.percent`, or raise its `requests_per_second`.'),
    limits: ['droppedShareMax'],
    diff: { cause: 'more reads are sampled than the request limit allows' },
  },
  {
    name: 'window',
    question: 'evidence',
    judge: judges.windowGate,
    requires: 'Reads were compared for `migration.report_window`, without a gap of an hour.',
    remedy: 'Wait, or ask for less with `-evidence 30m`.',
    limits: ['windowMsMin'],
    clears: 'wait',
  },
  {
    name: 'age',
    question: 'evidence',
    judge: judges.ageGate,
    requires: 'The report is recent.',
    remedy: 'Make a new one.',
    limits: ['reportAgeMsMax'],
  },
  {
    name: 'complete',
    question: 'gateways',
    judge: judges.completeGate,
    requires: 'Every gateway gave its evidence.',
    remedy: 'Start the gateway, or remove it with `force-leave`.',
  },
  {
    name: 'rehearsed',
    question: 'rollback',
    judge: judges.rehearsedGate,
    requires: 'A rollback was rehearsed.',
    remedy: 'Run `migrate rehearse`. `migrate run` does that by itself.',
    limits: ['rehearsed'],
    inStepsAs: 'rollback-rehearsed',
    clears: 'rehearse',
  },
  {
    name: 'same-term',
    question: 'gateways',
    judge: judges.sameTermGate,
    requires: 'Every live gateway has applied the last cutover or rollback.',
    remedy: 'Wait. `migrate status` shows which gateway is behind.',
    limits: ['sameTerm'],
    diff: { cause: 'a gateway has missed a step' },
  },
  {
    name: 'responses',
    question: 'responses',
    judge: judges.responsesGate,
    requires: 'No kind of request mostly fails. Refusals by Consul or by its ACLs do not count.',
    remedy: thenRestart(
      '`migrate report -reveal` names the clients. Fix them, or the setting of the gateways that refuses them.',
    ),
    steps: ['local-reads', 'cutover'],
    diff: null,
  },
];

/** Undefined: a gate of a later release. */
export function reportRowOf(name: string): ReportRow | undefined {
  return reportRows.find((row) => row.name === name);
}

/** Checks whether a report allows a cutover. */
export function evaluateGates(report: Report, { gate: limits }: Thresholds, nowMs: number): readonly Gate[] {
  return reportRows.map(({ name, judge }) => ({ name, ...judge(report, limits, nowMs) }));
}
