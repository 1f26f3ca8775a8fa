import { count, plural } from '../../compat/text/format.ts';
import { isSameRule, type RuleRef } from './evidence/window.ts';
import { lastingCount } from './differences.ts';
import { failingKinds } from './responses.ts';
import type { Gate, GateState, Report, ReportRate } from './model.ts';
import { clockText, msText, rateText } from './number-text.ts';
import type { GateLimits } from './thresholds.ts';
import {
  isShortenedByEvidence,
  isWindowWhole,
  recentMs,
  seenWritesText,
  wantedRate,
  windowMsMin,
} from './traffic.ts';
import { lagAdvice } from '../terminal/lag-cause.ts';
import { quantile } from './evidence/histogram.ts';
import { rangeText } from './staleness.ts';

// The judges of the rows in gate-table.ts. A gate whose figure is not known is `unknown`, which counts as red where it matters.

export type ReportFinding = Omit<Gate, 'name'>;
/** `nowMs`: wall clock, for the age of the report. */
export type ReportJudge = (report: Report, limits: GateLimits, nowMs: number) => ReportFinding;

/** Green only where all gates are green, apart from those that are off. */
export function gatesState(gates: readonly Gate[]): 'green' | 'red' | 'unknown' {
  const counted = gates.filter((each) => each.state !== 'off');
  if (counted.some((each) => each.state === 'red')) return 'red';
  return counted.length === 0 || counted.some((each) => each.state === 'unknown') ? 'unknown' : 'green';
}

/** Fewer compared reads, or a shorter time, say little about what clients will get. */
const [thinReadsMax, thinMsMax] = [1000, 600_000];

/** `1 read in 1,800`: the upper bound of a rate, rounded to two digits. Undefined: it bounds nothing. */
export function oneReadIn(rate: Bounds): string | undefined {
  const every = Math.floor(1 / upperOf(rate));
  const unit = 10 ** Math.max(0, String(every).length - 2);
  return every < 2 ? undefined : `1 read in ${count(every - (every % unit))}`;
}

/** How little a short shadow proves. Undefined: it was not short. */
export function thinEvidenceText({ totals: { compared, rate }, coverage }: Report): string | undefined {
  const spanMs = coverage.continuousMs ?? Infinity;
  if (compared >= thinReadsMax && spanMs >= thinMsMax) return undefined;
  const span = spanMs === Infinity ? '' : ` in ${msText(spanMs)}`;
  if (compared === 0) return `no read of a client was compared${span}, so nothing is proved`;
  const bound = oneReadIn(rate);
  const proves =
    compared < 6 || bound === undefined
      ? 'which proves nothing'
      : compared < thinReadsMax
        ? `so as many as ${bound} could still differ`
        : 'which says nothing about clients that read less often';
  return `only ${plural(compared, 'read of a client was', 'reads of clients were')} compared${span}, ${proves}`;
}

/** The rules of a report whose reads are being compared. */
export function comparedRules({ run }: Report): NonNullable<Report['run']['phases']> {
  return (run.phases ?? []).filter(({ phase }) => phase === 'shadow' || phase === 'local-reads');
}

/** How many comparisons without a difference show a rate below `bound` (rule of three, 95 %). */
export function readsForBound(bound: number): number {
  return Math.ceil(3 / bound);
}

/** A gate as one sentence: what was found, and what to do about it. */
export function gateLine({ observed, why }: Pick<Gate, 'observed' | 'why'>): string {
  return [observed, why].filter(Boolean).join('; ');
}

const seeReport = '`grapevine migrate report` names the keys and clients';
const waitForReads = 'wait while clients read';
const notInReport = (what: string): Judged => ({
  state: 'unknown',
  observed: `the report does not tell ${what}`,
});

/** `observed` and `why` are clauses, which `gateLine` joins. */
type Judged = {
  readonly state: GateState;
  readonly observed: string;
  readonly why?: string;
  readonly waitMs?: number;
};

function gate(title: string, limit: string | null, judged: () => Judged): ReportFinding {
  if (limit === null) {
    return { title, state: 'off', observed: '', limit: '', why: 'the thresholds turn this gate off' };
  }
  const { state, observed, why = '', waitMs } = judged();
  return { title, state, observed, limit, why, ...(waitMs !== undefined && { waitMs }) };
}

/** `none of 20 reads`, `3 of 20 reads`. */
function shareText(hits: number, of: number, what: string): string {
  return `${hits === 0 ? 'none' : count(hits)} of ${plural(of, what)}`;
}

function unreadGate(report: Report, limits: GateLimits): Judged {
  const observed = 'no read of a client was compared';
  return isUnread(report, limits)
    ? { state: 'green', observed: `${observed} in the whole window, and every entry was compared instead` }
    : { state: 'unknown', observed, why: waitForReads };
}

/** Whether no read of a client was compared in a whole window, while the gateways compared everything that is stored. */
function isUnread(report: Report, limits: GateLimits): boolean {
  const { totals, coverage } = report;
  const isSwept = (coverage.sweeps ?? []).some(({ failure }) => failure === '');
  return totals.compared + (totals.dropped ?? 0) === 0 && isSwept && isWindowWhole(report, limits);
}

export function persistentGate(report: Report, limits: GateLimits): ReportFinding {
  const { persistentMax } = limits;
  const limit = persistentMax === null ? null : `at most ${count(persistentMax)}`;
  return gate('Lasting differences', limit, () => {
    const { persistent, compared, open = 0, unchecked } = report.totals;
    const found = lastingCount(report);
    const observed =
      found > persistent
        ? `${plural(found, 'entry differs', 'entries differ')} permanently`
        : `${shareText(found, compared, 'compared read')} met a lasting difference`;
    if (found > (persistentMax ?? 0)) return { state: 'red', observed, why: seeReport };
    if (compared === 0) return unreadGate(report, limits);
    if (open + unchecked > 0) {
      const why = `${plural(open + unchecked, 'difference is', 'differences are')} still being re-checked`;
      return { state: 'unknown', observed, why, waitMs: Math.max(0, ...report.run.recheck.delaysMs) };
    }
    return { state: 'green', observed };
  });
}

export function accessGate(report: Report, limits: GateLimits): ReportFinding {
  const { accessMax: max } = limits;
  const limit = max === null ? null : `at most ${count(max)}`;
  return gate('Both sides refuse and hide the same', limit, () => {
    const { compared, byKind } = report.totals;
    const hits = byKind['access'] ?? 0;
    const observed = `in ${shareText(hits, compared, 'compared read')}, one side refused or hid what the other showed`;
    if (hits > (max ?? 0)) return { state: 'red', observed, why: seeReport };
    return compared === 0 ? unreadGate(report, limits) : { state: 'green', observed };
  });
}

export function nonTransientGate(report: Report, limits: GateLimits): ReportFinding {
  const bound = wantedRate(report, limits);
  const limit = limits.nonTransientUpperMax === null ? null : `below ${rateText(bound)} with 95 % confidence`;
  return gate('Share of reads whose difference did not clear', limit, () => {
    const { rate, compared } = report.totals;
    if (compared === 0) return unreadGate(report, limits);
    const hits = rate.hits ?? report.totals.persistent;
    const reads = plural(compared, 'compared read');
    if (upperOf(rate) <= bound)
      return {
        state: 'green',
        observed: `${reads} show that less than ${rateText(bound)} of all reads differ`,
      };
    if (hits > 0 && hits === report.totals.open) {
      const observed = `${plural(hits, 'difference is', 'differences are')} still being re-checked`;
      return { state: 'unknown', observed, waitMs: Math.max(0, ...report.run.recheck.delaysMs) };
    }
    if (hits > 0) {
      const observed = `${count(hits)} of ${reads} met a difference that has not cleared, and less than ${rateText(bound)} may`;
      return { state: lowerOf(rate) > bound ? 'red' : 'unknown', observed, why: seeReport };
    }
    const missing = Math.max(1, readsForBound(bound) - compared);
    const observed = `${count(compared)} of about ${count(compared + missing)} required reads were compared`;
    if (!report.coverage.continuousMs) return { state: 'unknown', observed, why: waitForReads };
    const waitMs = (missing / compared) * report.coverage.continuousMs;
    return { state: 'unknown', observed, why: `the rest takes about ${msText(waitMs)}`, waitMs };
  });
}

export function noiseGate(report: Report, { noiseMax: max }: GateLimits): ReportFinding {
  const limit = max === null ? null : `at most ${rateText(max)}`;
  return gate('Noise floor: Consul compared with itself', limit, () => {
    const { noise } = report.totals;
    if (noise === undefined || noise.compared === 0)
      return { state: 'unknown', observed: 'Consul was not compared with itself yet', why: waitForReads };
    const observed = `Consul differed from itself in ${shareText(noise.differed, noise.compared, 'read')}`;
    if (noise.rate.wilson95[0] > (max ?? 1))
      return { state: 'red', observed, why: "check that Consul's servers agree with each other" };
    if (noise.rate.upper95 <= (max ?? 1)) return { state: 'green', observed };
    return { state: 'unknown', observed, why: `about ${count(readsForBound(max ?? 1))} reads are needed` };
  });
}

export function sweepGate(report: Report, limits: GateLimits): ReportFinding {
  const { sweepAgeMsMax: ageMax, sweepChangedMax: changedMax } = limits;
  const asked = [
    ageMax === null ? undefined : `within ${msText(ageMax)}`,
    changedMax === null ? undefined : `at most ${plural(changedMax, 'key')} changed since`,
  ].filter((part) => part !== undefined);
  const limit = asked.length === 0 ? null : `every rule, both ways, ${asked.join(', ')}`;
  return gate('Full comparison', limit, () => {
    const { sweeps = [] } = report.coverage;
    const compared = comparedRules(report);
    const rules = compared.length > 0 ? compared : (report.run.phases ?? []);
    const why = '`grapevine migrate run` compares every entry before the cutover';
    if (report.run.mode === 'sweep') {
      const { unchecked, indeterminate, persistent, compared: entries } = report.totals;
      const observed = `a full comparison found ${count(persistent)} of ${count(entries)} entries to differ`;
      if (persistent > 0) return { state: 'red', observed };
      return { state: unchecked + indeterminate > 0 ? 'unknown' : 'green', observed };
    }
    const missing = rules.filter((rule) => !sweeps.some((each) => isSameRule(each, rule)));
    if (sweeps.length === 0 || missing.length > 0) {
      const names = missing.map(ruleName).join(' or ') || 'any prefix';
      return { state: 'unknown', observed: `there is no full comparison of ${names}`, why };
    }
    const bad = sweeps.find((each) => each.persistent > 0);
    if (bad !== undefined) {
      const observed = `the full comparison of ${ruleName(bad)} found ${plural(bad.persistent, 'difference')}`;
      return { state: 'red', observed, why: seeReport };
    }
    const partial = sweeps.find((each) => each.failure !== '' || each.filtered || each.unchecked > 0);
    if (partial !== undefined) {
      const reason =
        partial.failure === ''
          ? 'ACLs hid entries, or not all were settled'
          : '`grapevine migrate verify` says why';
      const observed = `the full comparison of ${ruleName(partial)} is incomplete (${reason})`;
      return { state: 'unknown', observed, why };
    }
    const oldest = Math.min(...sweeps.map((each) => Date.parse(each.finishedAt)));
    const ageMs = Math.max(0, Date.parse(report.run.finishedAt) - oldest);
    const changed = report.operations?.changedSinceSweep ?? null;
    const since = changed === null ? '' : `, and ${plural(changed, 'key')} changed since`;
    const observed = `every entry was compared ${msText(ageMs)} ago${since}`;
    if (ageMax !== null && ageMs > ageMax) return { state: 'red', observed, why };
    if (changedMax === null) return { state: 'green', observed };
    if (changed === null)
      return { state: 'unknown', observed, why: 'it is not known how many keys changed since' };
    return changed <= changedMax ? { state: 'green', observed } : { state: 'red', observed, why };
  });
}

export function sessionsGate(report: Report, limits: GateLimits): ReportFinding {
  const { violationsMax: max, sessionChecksMin } = limits;
  const limit = max === null ? null : `at most ${count(max)} of each`;
  return gate('Session guarantees', limit, () => {
    const { sessions } = report;
    if (sessions === undefined) return notInReport('whether clients read their own writes');
    const { readYourWrites: own, monotonicReads: monotonic } = sessions;
    const observed =
      [
        own.checked > 0 &&
          `${shareText(own.violations, own.checked, 'read')} missed the client's own write at the gateway where it wrote`,
        monotonic.checked > 0 &&
          `${shareText(monotonic.violations, monotonic.checked, 'read')} saw an older value again at the same gateway`,
      ]
        .filter(Boolean)
        .join(', and ') || 'no read could be checked against an earlier request of its client';
    if (Math.max(own.violations, monotonic.violations) > (max ?? 0))
      return { state: 'red', observed, why: seeReport };
    const least = Math.min(own.checked, monotonic.checked);
    const needed = sessionChecksMin ?? 1;
    if (least < needed && !isWindowWhole(report, limits))
      return {
        state: 'unknown',
        observed,
        why: `${count(needed)} checks of each, or a whole window, are needed`,
      };
    return { state: 'green', observed };
  });
}

export function stalenessGate(report: Report, limits: GateLimits): ReportFinding {
  const { stalenessP99MsMax: max, stalenessReadsMin } = limits;
  const limit = max === null ? null : `p99 at most ${msText(max)}`;
  return gate('How far the gateways are behind Consul', limit, () => {
    const why = `${msText(max ?? 0)} is allowed, so check the links to Consul and between the gateways`;
    if (isUnread(report, limits)) return unreadGate(report, limits);
    // Reads of keys decide. Without any the test writes tell, and without those the reads of the catalog.
    const ofKeys = report.staleness?.high.n ?? 0;
    const p99 = ofKeys === 0 && isWindowWhole(report, limits) ? (report.probes?.writes.p99 ?? null) : null;
    if (p99 !== null) {
      const observed = `99 % of the test writes reached all gateways within ${msText(p99)}`;
      return p99 <= (max ?? 0) ? { state: 'green', observed } : { state: 'red', observed, why };
    }
    const all = report.staleness && report.histograms?.staleness;
    const n = ofKeys || (all ? all.exact + all.bounded : 0);
    if (n === 0) return { state: 'unknown', observed: 'no read was timed', why: waitForReads };
    const [low = 0, high = 0] = (['low', 'high'] as const).map(
      (end) => report.staleness?.[end].p99 ?? (all && quantile(all[end], 0.99)),
    );
    const observed = `the 99th percentile of ${plural(n, 'read')} was behind by ${rangeText([low, high])}`;
    if (n < (stalenessReadsMin ?? 1) && !isWindowWhole(report, limits))
      return {
        state: 'unknown',
        observed,
        why: `${count(stalenessReadsMin ?? 1)} reads, or a whole window, are needed`,
      };
    if (low > (max ?? 0)) return { state: 'red', observed, why };
    if (high <= (max ?? 0)) return { state: 'green', observed };
    return {
      state: 'unknown',
      observed,
      why:
        `${msText(max ?? 0)} is allowed, and some reads could not be timed more exactly, as when a gateway did not respond. ` +
        'Wait while clients read, or begin a new window with `grapevine migrate report -restart -reason TEXT`',
    };
  });
}

/** It is off in a report from before 1.7, so that `report gate` keeps its exit code for a saved one. */
export function responsesGate(report: Report): ReportFinding {
  return gate('Requests that fail', 'at most half of each kind', () => {
    const failing = failingKinds(report);
    return failing.length > 0
      ? { state: 'red', observed: failing.join(' ') }
      : { state: 'green', observed: 'no kind of request mostly fails' };
  });
}

export function copyGate({ operations }: Report): ReportFinding {
  const troubles = operations?.copyTroubles;
  return gate('Problems of replication', 'none', () => {
    if (troubles === null || troubles === undefined) return notInReport('whether replication has problems');
    const [first] = troubles;
    if (first === undefined) return { state: 'green', observed: 'replication has no problem' };
    return {
      state: 'red',
      observed: `replication of ${plural(troubles.length, 'rule')} has a problem`,
      why: first,
    };
  });
}

/** A gate that one figure must not exceed. */
interface Ceiling {
  readonly title: string;
  readonly value: number | null | undefined;
  readonly max: number | null;
  readonly isTime?: true;
  readonly observed: (value: number) => string;
  readonly remedy: string;
  /** When the figure last rose, if it counts only what is recent. */
  readonly lastAt?: string | undefined;
  /** For how long it counts. If omitted: ten minutes. */
  readonly countsMs?: number | undefined;
}

function ceilingGate(
  report: Report,
  { title, value, max, isTime, lastAt, countsMs = recentMs, ...texts }: Ceiling,
): ReportFinding {
  const limit = max === null ? null : `at most ${(isTime ? msText : count)(max)}`;
  return gate(title, limit, () => {
    if (value === null || value === undefined) return notInReport(`this figure (${title.toLowerCase()})`);
    const observed = texts.observed(value);
    if (value <= (max ?? 0)) return { state: 'green', observed };
    if (lastAt === undefined) return { state: 'red', observed, why: texts.remedy };
    const waitMs = Math.max(0, Date.parse(lastAt) + countsMs - Date.parse(report.run.finishedAt));
    const why = `${texts.remedy}, then wait ${msText(waitMs)} or begin a new window with \`grapevine migrate report -restart -reason TEXT\``;
    return {
      state: 'red',
      observed: `${observed}, last at ${clockText(lastAt, report.run.finishedAt)}`,
      why,
      waitMs,
    };
  });
}

const checkConsul = 'check that the gateways reach Consul';

export const repairQueueGate: ReportJudge = (report, limits) =>
  ceilingGate(report, {
    title: 'Keys waiting for repair',
    value: report.operations?.repairQueue?.length,
    max: limits.repairQueueMax,
    observed: (keys) => `${plural(keys, 'key waits', 'keys wait')} for repair`,
    remedy: checkConsul,
  });

export const repairOldestGate: ReportJudge = (report, limits) =>
  ceilingGate(report, {
    title: 'Oldest key waiting for repair',
    value: report.operations?.repairQueue?.oldestMs,
    max: limits.repairOldestMsMax,
    isTime: true,
    observed: (ms) => (ms === 0 ? 'no key waits for repair' : `a key has waited ${msText(ms)} for repair`),
    remedy: checkConsul,
  });

export const replicationLagGate: ReportJudge = (report, limits) =>
  ceilingGate(report, {
    title: 'Replication lag, p99',
    value: report.operations?.tailLagP99Ms,
    max: limits.tailLagP99MsMax,
    isTime: true,
    observed: (ms) =>
      `replication was up to ${msText(ms)} late (${msText(limits.tailLagP99MsMax ?? 0)} is allowed)`,
    remedy:
      lagAdvice(report.operations?.lagCause) ??
      'no cause was measured; a large Consul needs HTTPS, more connections or a higher migration.limits.lag',
    lastAt: report.operations?.lastLateAt,
  });

export const bypassWritesGate: ReportJudge = (report, limits) =>
  ceilingGate(report, {
    title: 'Writes that bypass the gateways',
    value: report.operations?.bypassWrites,
    max: limits.bypassWritesMax,
    observed: (writes) =>
      writes === 0
        ? 'no write bypassed the gateways'
        : `writes bypassed the gateways (${seenWritesText(writes)})`,
    remedy: 'point the writers of the keys in `grapevine migrate status` at a gateway',
    lastAt: report.operations?.lastBypassAt,
    countsMs: report.operations?.bypassWindowMs,
  });

export const heldLocksGate: ReportJudge = (report, limits) =>
  ceilingGate(report, {
    title: 'Locks held at Consul',
    value: report.operations?.heldLocks,
    max: limits.heldLocksMax,
    observed: (locks) => `${plural(locks, 'lock is', 'locks are')} held at Consul`,
    remedy: 'release them, or remove this limit, since held locks survive a cutover',
  });

export const unsupportedCallsGate: ReportJudge = (report, limits) =>
  ceilingGate(report, {
    title: 'Calls of endpoints that the gateways refuse',
    value: report.operations?.unsupportedCalls,
    max: limits.unsupportedCallsMax,
    observed: (calls) =>
      `clients made ${calls === 0 ? 'no call' : plural(calls, 'call')} of endpoints that only Consul has`,
    remedy: 'those calls would fail after the cutover, and `grapevine migrate plan` names the endpoints',
  });

export function droppedGate(report: Report, limits: GateLimits): ReportFinding {
  const { droppedShareMax: max } = limits;
  const limit = max === null ? null : `below ${rateText(max)}`;
  return gate('Comparisons dropped', limit, () => {
    const dropped = report.totals.dropped ?? 0;
    const of = report.totals.compared + dropped;
    if (of === 0) return unreadGate(report, limits);
    const observed = `${shareText(dropped, of, 'sampled read')} had to be dropped without a comparison`;
    const isBelow = dropped === 0 || dropped / of < (max ?? 0);
    const why = '`migration.shadow.percent` is too high for the request limit';
    return isBelow ? { state: 'green', observed } : { state: 'red', observed, why };
  });
}

export function windowGate(report: Report, limits: GateLimits): ReportFinding {
  const min = windowMsMin(limits);
  const limit = min === null ? null : `at least ${msText(min)} without a gap`;
  return gate('Time compared', limit, () => {
    const { continuousMs } = report.coverage;
    if (continuousMs === undefined) return notInReport('for how long reads were compared');
    const observed = `reads were compared for ${msText(continuousMs)}, and ${msText(min ?? 0)} is required`;
    if (continuousMs >= (min ?? 0)) return { state: 'green', observed };
    const waitMs = (min ?? 0) - continuousMs;
    const shorter =
      limits.evidenceMs === null && isShortenedByEvidence(min ?? 0)
        ? ', or ask for less with `-evidence 30m`'
        : '';
    return { state: 'unknown', observed, why: `wait ${msText(waitMs)}${shorter}`, waitMs };
  });
}

export function ageGate(report: Report, { reportAgeMsMax: max }: GateLimits, nowMs: number): ReportFinding {
  return gate('Age of this report', max === null ? null : `below ${msText(max)}`, () => {
    // A report is as old as the oldest evidence of a live gateway in it.
    const told = (report.gateways ?? []).filter((each) => each.alive === true).map((each) => each.until);
    const oldest = Math.min(...[report.run.finishedAt, ...told].map((at) => Date.parse(at)));
    const ageMs = nowMs - oldest;
    if (ageMs < -60_000)
      return { state: 'unknown', observed: 'the report is from the future', why: 'check the clocks' };
    const observed = `the report is ${msText(Math.max(0, ageMs))} old`;
    return ageMs < (max ?? 0)
      ? { state: 'green', observed }
      : { state: 'red', observed, why: 'make a new one' };
  });
}

export function completeGate(report: Report): ReportFinding {
  return gate('Evidence of all gateways', 'every live gateway', () => {
    const { absent } = report.coverage;
    if (absent === undefined) return notInReport('which gateways took part');
    if (absent.length === 0) return { state: 'green', observed: 'every gateway gave its evidence' };
    const why = 'start each missing gateway, or remove it with `grapevine force-leave`';
    return { state: 'unknown', observed: `${absent.join(', ')} gave no evidence`, why };
  });
}

export function rehearsedGate(report: Report, { rehearsed }: GateLimits): ReportFinding {
  const limit = rehearsed ? 'a rehearsal since the last cutover or rollback' : null;
  return gate('Rehearsed rollback', limit, () => {
    const { phases: rules = [] } = report.run;
    const rehearsals = report.operations?.rehearsals;
    if (rules.length === 0 || rehearsals === null || rehearsals === undefined)
      return notInReport('whether a rollback was rehearsed');
    const missing = rules.filter(
      (rule) => !rehearsals.some((each) => isSameRule(each, rule) && each.term === rule.term),
    );
    if (missing.length === 0) return { state: 'green', observed: 'a rollback was rehearsed' };
    const observed = `no rollback was rehearsed for ${missing.map(ruleName).join(', ')}`;
    return { state: 'red', observed, why: '`grapevine migrate run` rehearses it before the cutover' };
  });
}

export function sameTermGate(report: Report, { sameTerm }: GateLimits): ReportFinding {
  const limit = sameTerm ? 'every live gateway' : null;
  return gate('Gateways that have applied this term', limit, () => {
    const { phases: rules } = report.run;
    const terms = report.operations?.terms;
    if (rules === undefined || terms === null || terms === undefined || terms.length === 0)
      return notInReport('which step the gateways have applied');
    const behind = rules.flatMap((rule) =>
      terms.filter((each) => isSameRule(each, rule) && each.term !== rule.term).map((each) => each.gateway),
    );
    const unheard = rules.filter((rule) => !terms.some((each) => isSameRule(each, rule)));
    if (behind.length > 0) {
      const observed = `the last step was not applied by ${[...new Set(behind)].join(', ')}`;
      return { state: 'red', observed, why: '`grapevine migrate status` shows each gateway' };
    }
    if (unheard.length > 0)
      return notInReport(`which step of ${unheard.map(ruleName).join(', ')} the gateways have applied`);
    return { state: 'green', observed: 'every gateway has applied the last step' };
  });
}

export function ruleName(rule: RuleRef): string {
  return rule.of === 'catalog' ? 'the catalog' : rule.prefix === '' ? 'all keys' : rule.prefix;
}

type Bounds = Pick<ReportRate, 'upper95' | 'wilson95'> & {
  readonly interval95?: readonly [number, number] | undefined;
};

/** The highest of a rate's upper bounds. */
export function upperOf(rate: Bounds): number {
  return Math.max(rate.upper95, rate.interval95?.[1] ?? 0);
}

/** The lowest of a rate's lower bounds. */
export function lowerOf(rate: Bounds): number {
  return Math.min(rate.wilson95[0], rate.interval95?.[0] ?? 1);
}
