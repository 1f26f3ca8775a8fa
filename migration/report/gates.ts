import { wilson95 } from './evidence/intervals.ts';
import { count, plural } from '../../compat/cli/terminal/format.ts';
import { isSameRule, type RuleRef } from './evidence/window.ts';
import { lastingCount } from './differences.ts';
import type { ReportGateName } from './gate-names.ts';
import type { Gate, GateState, Report, ReportRate } from './model.ts';
import { hitsText, msText, rateText } from './number-text.ts';
import type { GateLimits, Thresholds } from './thresholds.ts';
import { isWindowWhole, wantedRate, windowMsMin } from './traffic.ts';

/**
 * Checks whether a report allows a cutover. `nowMs`: wall clock, for the age of the report. A gate whose figure is not
 * known is `unknown`, which counts as red where it matters.
 */
export function evaluateGates(report: Report, thresholds: Thresholds, nowMs: number): readonly Gate[] {
  const limits = thresholds.gate;
  return [
    persistentGate(report, limits),
    accessGate(report, limits),
    nonTransientGate(report, limits),
    noiseGate(report, limits),
    sweepGate(report, limits),
    sessionsGate(report, limits),
    stalenessGate(report, limits),
    ...operationsGates(report, limits),
    droppedGate(report, limits),
    windowGate(report, limits),
    ageGate(report, limits, nowMs),
    completeGate(report),
    rehearsedGate(report, limits),
    sameTermGate(report, limits),
  ];
}

/** Green only where all gates are green, apart from those that are off. */
export function gatesState(gates: readonly Gate[]): 'green' | 'red' | 'unknown' {
  const counted = gates.filter((each) => each.state !== 'off');
  if (counted.some((each) => each.state === 'red')) return 'red';
  return counted.length === 0 || counted.some((each) => each.state === 'unknown') ? 'unknown' : 'green';
}

/**
 * The gates of the step to `local-reads`, which is easily undone: whatever makes the verdict DIFFERENT stops it, and so does a
 * late copy, which would serve failed instances as passing. Too little evidence does not stop it.
 */
export function localReadsGates(gates: readonly Gate[]): readonly Gate[] {
  return gates
    .filter(({ name }) => ['persistent', 'access', 'sessions', 'tail-lag'].includes(name))
    .map((each) => (each.state === 'unknown' ? { ...each, state: 'green', why: '' } : each));
}

/** The rules of a report whose reads are being compared. */
export function comparedRules({ run }: Report): NonNullable<Report['run']['phases']> {
  return (run.phases ?? []).filter(({ phase }) => phase === 'shadow' || phase === 'local-reads');
}

/** How many comparisons without a difference show a rate below `bound` (rule of three, 95 %). */
export function readsForBound(bound: number): number {
  return Math.ceil(3 / bound);
}

const seeReport =
  '`grapevine migrate report` names the keys and clients. Once the cause is fixed, its `-restart` begins a new window.';

type Judged = {
  readonly state: GateState;
  readonly observed: string;
  readonly why?: string;
  readonly waitMs?: number;
};

function gate(name: ReportGateName, title: string, limit: string | null, judged: () => Judged): Gate {
  if (limit === null) {
    return { name, title, state: 'off', observed: '', limit: '', why: 'Left out by the thresholds.' };
  }
  const { state, observed, why = '', waitMs } = judged();
  return { name, title, state, observed, limit, why, ...(waitMs !== undefined && { waitMs }) };
}

/** Whether no read of a client was compared in a whole window, while the gateways compared everything that is stored. */
function isUnread(report: Report, limits: GateLimits): boolean {
  const { totals, coverage } = report;
  const isSwept = (coverage.sweeps ?? []).some(({ failure }) => failure === '');
  return totals.compared + (totals.dropped ?? 0) === 0 && isSwept && isWindowWhole(report, limits);
}

function persistentGate(report: Report, limits: GateLimits): Gate {
  const { persistentMax } = limits;
  const limit = persistentMax === null ? null : `at most ${count(persistentMax)}`;
  return gate('persistent', 'Lasting differences', limit, () => {
    const { persistent, compared, open = 0, unchecked } = report.totals;
    const found = lastingCount(report);
    const observed =
      found > persistent
        ? plural(found, 'entry differs', 'entries differ')
        : `${count(found)} in ${plural(compared, 'comparison')}`;
    if (found > (persistentMax ?? 0)) return { state: 'red', observed, why: seeReport };
    if (compared === 0 && !isUnread(report, limits))
      return { state: 'unknown', observed, why: 'Nothing was compared.' };
    if (open + unchecked > 0) {
      const why = `${count(open + unchecked)} differences are not settled: wait for the last re-check.`;
      return { state: 'unknown', observed, why, waitMs: Math.max(0, ...report.run.recheck.delaysMs) };
    }
    return { state: 'green', observed };
  });
}

function accessGate(report: Report, limits: GateLimits): Gate {
  const { accessMax: max } = limits;
  const limit = max === null ? null : `at most ${count(max)}`;
  return gate('access', 'Both sides refuse and hide the same', limit, () => {
    const { compared, byKind } = report.totals;
    const hits = byKind['access'] ?? 0;
    const observed = hitsText(hits, compared, ...wilson95(Math.min(hits, compared), compared));
    if (hits > (max ?? 0)) {
      const why = `A client sees more on one side than on the other. ${seeReport}`;
      return { state: 'red', observed, why };
    }
    return compared === 0 && !isUnread(report, limits)
      ? { state: 'unknown', observed, why: 'Nothing was compared.' }
      : { state: 'green', observed };
  });
}

function nonTransientGate(report: Report, limits: GateLimits): Gate {
  const { max: bound, reads, spanMs } = wantedRate(report, limits);
  const ofTraffic =
    reads === undefined
      ? ''
      : `; this limit follows the traffic, which is ${count(reads)} reads in ${msText(spanMs)}`;
  const limit =
    limits.nonTransientUpperMax === null ? null : `below ${rateText(bound)} with 95 % confidence${ofTraffic}`;
  return gate('non-transient', 'Share of reads whose difference did not clear', limit, () => {
    const { rate, compared } = report.totals;
    const hits = rate.hits ?? report.totals.persistent;
    const upper = upperOf(rate);
    const low = lowerOf(rate);
    const observed = hitsText(hits, compared, low, upper);
    if (compared > 0 && upper <= bound) return { state: 'green', observed };
    if (isUnread(report, limits))
      return { state: 'green', observed, why: 'No read of a client was compared.' };
    if (low > bound)
      return { state: 'red', observed, why: 'Even the lower end of the interval is above the limit.' };
    const missing = Math.max(0, readsForBound(bound) - compared);
    if (hits > 0) {
      const why = 'The interval reaches over the limit: more reads, or fewer differences, are needed.';
      return { state: 'unknown', observed, why };
    }
    const more = `${count(missing)} more compared reads without a difference would show it`;
    if (compared === 0 || !report.coverage.continuousMs)
      return { state: 'unknown', observed, why: `${more}.` };
    const waitMs = (missing / compared) * report.coverage.continuousMs;
    return { state: 'unknown', observed, why: `${more}: about ${msText(waitMs)} more.`, waitMs };
  });
}

function noiseGate(report: Report, { noiseMax: max }: GateLimits): Gate {
  const limit = max === null ? null : `at most ${rateText(max)}`;
  return gate('noise', 'Noise floor: Consul compared with itself', limit, () => {
    const { noise } = report.totals;
    if (noise === undefined || noise.compared === 0)
      return { state: 'unknown', observed: 'not measured', why: 'The A/A lane compared nothing.' };
    const observed = hitsText(noise.differed, noise.compared, ...noise.rate.wilson95);
    if (noise.rate.wilson95[0] > (max ?? 1))
      return {
        state: 'red',
        observed,
        why: 'Consul disagrees with itself: what differs is hard to tell.',
      };
    if (noise.rate.upper95 <= (max ?? 1)) return { state: 'green', observed };
    return { state: 'unknown', observed, why: `About ${count(readsForBound(max ?? 1))} are needed.` };
  });
}

function sweepGate(report: Report, limits: GateLimits): Gate {
  const { sweepAgeMsMax: ageMax, sweepChangedMax: changedMax } = limits;
  const asked = [
    ageMax === null ? undefined : `within ${msText(ageMax)}`,
    changedMax === null ? undefined : `at most ${plural(changedMax, 'key')} changed since`,
  ].filter((part) => part !== undefined);
  const limit = asked.length === 0 ? null : `every rule, both ways, ${asked.join(', ')}`;
  return gate('sweep', 'Full comparison', limit, () => {
    const { sweeps = [] } = report.coverage;
    const compared = comparedRules(report);
    const rules = compared.length > 0 ? compared : (report.run.phases ?? []);
    const why = '`grapevine migrate verify` makes one.';
    if (report.run.mode === 'sweep') {
      const { unchecked, indeterminate, persistent } = report.totals;
      const observed = `one sweep of ${count(report.totals.compared)} entries`;
      if (persistent > 0) return { state: 'red', observed };
      return { state: unchecked + indeterminate > 0 ? 'unknown' : 'green', observed };
    }
    const missing = rules.filter((rule) => !sweeps.some((each) => isSameRule(each, rule)));
    if (sweeps.length === 0 || missing.length > 0) {
      const names = missing.map((rule) => ruleName(rule)).join(', ');
      return { state: 'unknown', observed: `no sweep of ${names === '' ? 'any rule' : names}`, why };
    }
    const bad = sweeps.find((each) => each.persistent > 0);
    if (bad !== undefined)
      return { state: 'red', observed: `${count(bad.persistent)} differ in ${ruleName(bad)}` };
    const partial = sweeps.find((each) => each.failure !== '' || each.filtered || each.unchecked > 0);
    if (partial !== undefined) {
      const reason = partial.failure === '' ? 'ACLs hid entries, or not all were settled' : partial.failure;
      return { state: 'unknown', observed: `${ruleName(partial)}: ${reason}`, why };
    }
    const oldest = Math.min(...sweeps.map((each) => Date.parse(each.finishedAt)));
    const ageMs = Math.max(0, Date.parse(report.run.finishedAt) - oldest);
    const of = count(Math.max(rules.length, sweeps.length));
    const swept = `${count(sweeps.length)} of ${of} rules, oldest ${msText(ageMs)} ago`;
    const changed = report.operations?.changedSinceSweep ?? null;
    const since = changed === null ? '' : `; ${plural(changed, 'key')} changed since`;
    const observed = `${swept}${since}`;
    if (ageMax !== null && ageMs > ageMax) return { state: 'red', observed, why };
    if (changedMax === null) return { state: 'green', observed };
    if (changed === null)
      return { state: 'unknown', observed, why: 'How many keys changed since is not known.' };
    return changed <= changedMax ? { state: 'green', observed } : { state: 'red', observed, why };
  });
}

function sessionsGate(report: Report, limits: GateLimits): Gate {
  const { violationsMax: max, sessionChecksMin } = limits;
  const limit = max === null ? null : `at most ${count(max)} of each`;
  return gate('sessions', 'Session guarantees', limit, () => {
    const { sessions } = report;
    if (sessions === undefined) return { state: 'unknown', observed: 'not measured' };
    const each = [sessions.readYourWrites, sessions.monotonicReads];
    const [own, monotonic] = each.map(
      ({ violations, checked }) => `${count(violations)} of ${count(checked)}`,
    );
    const observed = `${own} reads missed the client's own write, ${monotonic} saw an older value again`;
    if (each.some((guarantee) => guarantee.violations > (max ?? 0)))
      return { state: 'red', observed, why: seeReport };
    const least = Math.min(...each.map((guarantee) => guarantee.checked));
    const needed = sessionChecksMin ?? 1;
    if (least < needed && !isWindowWhole(report, limits)) {
      const why = `Not enough data: ${count(least)} of ${count(needed)} checks.`;
      return { state: 'unknown', observed, why };
    }
    return { state: 'green', observed };
  });
}

function stalenessGate(report: Report, limits: GateLimits): Gate {
  const { stalenessP99MsMax: max, stalenessReadsMin } = limits;
  const limit = max === null ? null : `p99 at most ${msText(max)}`;
  return gate('staleness', 'How far the gateways are behind Consul', limit, () => {
    const { staleness } = report;
    if (isUnread(report, limits))
      return { state: 'green', observed: 'no reads', why: 'No read of a client was compared.' };
    if (staleness === undefined || staleness.high.p99 === null || staleness.low.p99 === null) {
      // Lists have no staleness. Where clients read nothing else, the test writes tell.
      const p99 = isWindowWhole(report, limits) ? (report.probes?.writes.p99 ?? null) : null;
      if (p99 === null) return { state: 'unknown', observed: 'not measured' };
      return { state: p99 <= (max ?? 0) ? 'green' : 'red', observed: `p99 ${msText(p99)} over test writes` };
    }
    const [low, high] = [staleness.low.p99, staleness.high.p99];
    const range = low === high ? msText(high) : `between ${msText(low)} and ${msText(high)}`;
    const observed = `p99 ${range} over ${count(staleness.high.n)} reads`;
    if (staleness.high.n < (stalenessReadsMin ?? 1) && !isWindowWhole(report, limits)) {
      const why = `${count((stalenessReadsMin ?? 1) - staleness.high.n)} more reads are needed.`;
      return { state: 'unknown', observed, why };
    }
    if (low > (max ?? 0)) return { state: 'red', observed };
    if (high <= (max ?? 0)) return { state: 'green', observed };
    return {
      state: 'unknown',
      observed,
      why: 'Writes that bypass the gateways give only bounds, and these reach over the limit.',
    };
  });
}

function copyGate(troubles: readonly string[] | null | undefined): Gate {
  return gate('copy-trouble', 'Problems of replication', 'none', () => {
    if (troubles === null || troubles === undefined) return { state: 'unknown', observed: 'not known' };
    const [first] = troubles;
    if (first === undefined) return { state: 'green', observed: 'none' };
    return { state: 'red', observed: plural(troubles.length, 'rule'), why: first };
  });
}

function operationsGates(report: Report, limits: GateLimits): readonly Gate[] {
  const { operations } = report;
  const most = (
    name: ReportGateName,
    title: string,
    value: number | null | undefined,
    max: number | null,
    text: (value: number) => string = count,
    why = '',
  ): Gate =>
    gate(name, title, max === null ? null : `at most ${text(max)}`, () => {
      if (value === null || value === undefined) return { state: 'unknown', observed: 'not known' };
      return value <= (max ?? 0)
        ? { state: 'green', observed: text(value) }
        : { state: 'red', observed: text(value), why };
    });
  const queue = operations?.repairQueue;
  return [
    most('repair-queue', 'Keys waiting for repair', queue?.length, limits.repairQueueMax),
    most('repair-oldest', 'Oldest key waiting for repair', queue?.oldestMs, limits.repairOldestMsMax, msText),
    most('tail-lag', 'Replication lag, p99', operations?.tailLagP99Ms, limits.tailLagP99MsMax, msText),
    copyGate(operations?.copyTroubles),
    most(
      'bypass-writes',
      'Writes that bypass the gateways',
      operations?.bypassWrites,
      limits.bypassWritesMax,
      count,
      'Some clients still write to Consul directly: point them at a gateway, or deny it by ACL.',
    ),
    most(
      'held-locks',
      'Locks held at Consul',
      operations?.heldLocks,
      limits.heldLocksMax,
      count,
      'Have their holders release them, or remove this limit: held locks cross a cutover.',
    ),
    most(
      'unsupported-calls',
      'Calls of endpoints that the gateways refuse',
      operations?.unsupportedCalls,
      limits.unsupportedCallsMax,
      count,
      'These clients would break at the cutover.',
    ),
  ];
}

function droppedGate(report: Report, limits: GateLimits): Gate {
  const { droppedShareMax: max } = limits;
  const limit = max === null ? null : `below ${rateText(max)}`;
  return gate('dropped', 'Comparisons dropped', limit, () => {
    const { compared } = report.totals;
    const dropped = report.totals.dropped ?? 0;
    const of = compared + dropped;
    if (of === 0) {
      const state = isUnread(report, limits) ? 'green' : 'unknown';
      return { state, observed: 'nothing was to be compared' };
    }
    const observed = `${count(dropped)} of ${count(of)} (${rateText(dropped / of)})`;
    const isBelow = dropped === 0 || dropped / of < (max ?? 0);
    return isBelow
      ? { state: 'green', observed }
      : { state: 'red', observed, why: 'Sample fewer keys, or allow more comparisons per second.' };
  });
}

function windowGate(report: Report, limits: GateLimits): Gate {
  const min = windowMsMin(limits);
  const limit = min === null ? null : `at least ${msText(min)} without a gap`;
  return gate('window', 'Time compared', limit, () => {
    const { continuousMs } = report.coverage;
    if (continuousMs === undefined) return { state: 'unknown', observed: 'not measured' };
    const observed = msText(continuousMs);
    if (continuousMs >= (min ?? 0)) return { state: 'green', observed };
    const waitMs = (min ?? 0) - continuousMs;
    const shorter =
      limits.evidenceMs === null ? ' `-evidence 30m` asks for less, and gathers it actively.' : '';
    return { state: 'unknown', observed, why: `${msText(waitMs)} more are needed.${shorter}`, waitMs };
  });
}

function ageGate(report: Report, { reportAgeMsMax: max }: GateLimits, nowMs: number): Gate {
  return gate('age', 'Age of this report', max === null ? null : `below ${msText(max)}`, () => {
    // A report is as old as the oldest evidence of a live gateway in it.
    const told = (report.gateways ?? []).filter((each) => each.alive === true).map((each) => each.until);
    const oldest = Math.min(...[report.run.finishedAt, ...told].map((at) => Date.parse(at)));
    const ageMs = nowMs - oldest;
    if (ageMs < -60_000)
      return { state: 'unknown', observed: 'from the future', why: 'Clocks disagree: see `clockSkewMsMax`.' };
    const observed = msText(Math.max(0, ageMs));
    return ageMs < (max ?? 0)
      ? { state: 'green', observed }
      : { state: 'red', observed, why: 'Make a new one: it says how things were.' };
  });
}

function completeGate(report: Report): Gate {
  return gate('complete', 'Evidence of all gateways', 'every live gateway', () => {
    const { absent } = report.coverage;
    if (absent === undefined) return { state: 'unknown', observed: 'not known' };
    if (absent.length === 0) return { state: 'green', observed: count(report.coverage.gateways ?? 0) };
    return { state: 'unknown', observed: `nothing from ${absent.join(', ')}` };
  });
}

function rehearsedGate(report: Report, { rehearsed }: GateLimits): Gate {
  return gate(
    'rehearsed',
    'Rehearsed rollback',
    rehearsed ? 'a rehearsal since the last cutover or rollback' : null,
    () => {
      const { phases: rules } = report.run;
      const rehearsals = report.operations?.rehearsals;
      if (rules === undefined || rehearsals === null || rehearsals === undefined)
        return { state: 'unknown', observed: 'not known' };
      if (rules.length === 0) return { state: 'unknown', observed: 'no rule' };
      const missing = rules.filter(
        (rule) => !rehearsals.some((each) => isSameRule(each, rule) && each.term === rule.term),
      );
      if (missing.length === 0)
        return { state: 'green', observed: `${count(rules.length)} of ${count(rules.length)}` };
      const why = '`grapevine migrate rehearse` does it.';
      return { state: 'red', observed: `not for ${missing.map(ruleName).join(', ')}`, why };
    },
  );
}

function sameTermGate(report: Report, { sameTerm }: GateLimits): Gate {
  return gate(
    'same-term',
    'Gateways that have applied this term',
    sameTerm ? 'every live gateway' : null,
    () => {
      const { phases: rules } = report.run;
      const terms = report.operations?.terms;
      if (rules === undefined || terms === null || terms === undefined || terms.length === 0)
        return { state: 'unknown', observed: 'not known' };
      const behind = rules.flatMap((rule) =>
        terms.filter((each) => isSameRule(each, rule) && each.term !== rule.term).map((each) => each.gateway),
      );
      const unheard = rules.filter((rule) => !terms.some((each) => isSameRule(each, rule)));
      const gateways = new Set(terms.map((each) => each.gateway)).size;
      if (behind.length > 0) return { state: 'red', observed: `not ${[...new Set(behind)].join(', ')}` };
      if (unheard.length > 0)
        return { state: 'unknown', observed: `nobody told of ${unheard.map(ruleName).join(', ')}` };
      return { state: 'green', observed: `${count(gateways)} of ${count(gateways)}` };
    },
  );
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
