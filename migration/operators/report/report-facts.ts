import { reportFactsFlags } from '../../../src/kernel/last-release.ts';
import { isCompared, isRehearsalRule, type PhaseRule } from '../../../src/state/migration/phases.ts';
import type { KeyReverseReplication } from '../../reverse/keys/key-reverse-replication.ts';
import type { BypassControl } from '../../report/bypass/bypass.ts';
import type { RunFacts } from '../../report/run-facts.ts';
import type { PartContext, ReplicationControl } from '../../ports/parts.ts';
import type { ClientRequests } from '../../client-requests.ts';
import type { LastRehearsal } from '../../fleet/last-rehearsal.ts';
import type { Peers } from '../../fleet/peers.ts';
import { locksBelow } from '../../locks/held-locks.ts';
import { lastMoveMs } from '../../fleet/last-move.ts';
import type { Lag, LagSamples } from './lag-samples.ts';
import { askAll, liveGateways, repliesOf, serve } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';
import { problemLengthMax, type GatewayFacts } from '../../calls/schemas.ts';
import { summaryOf, unknownCause, type Cause } from '../../ports/problem.ts';

export interface ReportFactParts {
  readonly requests: ClientRequests;
  readonly bypass: BypassControl;
  /** Copies from Consul; undefined: this gateway has none. */
  readonly replication: ReplicationControl | undefined;
  readonly reverse: KeyReverseReplication;
  readonly rehearsals: LastRehearsal;
  readonly lags: LagSamples;
  /** When the window of the rule with this prefix began. What happened before does not count. */
  readonly windowStartMs: (prefix: string) => number;
  /** Calls of refused endpoints up to that time, by path. */
  readonly refusedBefore: (startMs: number) => Readonly<Record<string, number>>;
  /** The `-evidence` of a command that is making steps through this gateway. */
  readonly runningEvidenceMs: () => number | undefined;
  /** The version of this program. */
  readonly version: string;
}

const contestedShown = 20;

/** Returns how to gather the facts of all gateways about a prefix, by node name. */
export function openReportFacts(
  context: PartContext,
  parts: ReportFactParts,
): (prefix: string) => Promise<ReadonlyMap<string, GatewayFacts>> {
  const { gateway, phases, copier } = context;

  /** Trouble with the catalog does not concern the keys below a prefix. */
  const copyTroubles = (asked: string): string[] =>
    phases.rules.flatMap(({ of, prefix }) => {
      const problem = troubleOf(parts.replication, { of, prefix });
      if (problem === undefined || (of === 'catalog' && asked !== '')) return [];
      return [`${of} ${JSON.stringify(prefix)}: ${problem}`.slice(0, problemLengthMax)];
    });
  const keysBelow = (prefix: string): number =>
    phases.rules
      .filter((rule) => rule.of === 'kv' && rule.prefix.startsWith(prefix) && isCompared(rule.phase))
      .reduce((sum, rule) => sum + (parts.replication?.progress('kv', rule.prefix)?.items ?? 0), 0);
  /** The rules that the step of a prefix, or of the catalog, moves. */
  const lagsBelow = (asked: string, startMs: number): readonly Lag[] =>
    phases.rules
      .filter((rule) => !isRehearsalRule(rule))
      .filter((rule) => (rule.of === 'kv' ? rule.prefix.startsWith(asked) : asked === ''))
      .flatMap((rule) => {
        const lagMs = isCompared(rule.phase)
          ? parts.replication?.lag(rule.of, rule.prefix)?.lagMs
          : undefined;
        return (
          parts.lags.lagOf(rule, startMs, { atMs: gateway.clock.fleetMs(), lagMs: lagMs ?? Infinity }) ?? []
        );
      });
  /** The count of a rule includes the rules below it. */
  const contestedBelow = (asked: string): number => {
    const running = phases.rules.filter(
      ({ of, prefix }) =>
        of === 'kv' && prefix.startsWith(asked) && parts.reverse.state(prefix) !== undefined,
    );
    return running
      .filter(
        (rule) =>
          !isRehearsalRule(rule) &&
          !running.some((other) => other !== rule && rule.prefix.startsWith(other.prefix)),
      )
      .reduce((sum, { prefix }) => sum + (parts.reverse.state(prefix)?.quarantined ?? 0), 0);
  };
  const own = (prefix: string): GatewayFacts => {
    const last = parts.rehearsals.last();
    const startMs = parts.windowStartMs(prefix);
    const before = parts.refusedBefore(startMs);
    const refused = Object.entries(parts.requests.interceptor.unsupported.counts);
    const lags = copier.isThisGateway ? lagsBelow(prefix, startMs) : [];
    const bypass = parts.bypass.bypass(prefix, startMs);
    const quarantined = contestedBelow(prefix);
    return {
      version: parts.version,
      repairs: parts.requests.intents.repairsBelow(prefix),
      lagP99Ms: highest(lags.map(({ p99Ms }) => p99Ms)),
      lastLateMs: highest(lags.map(({ lastLateMs }) => lastLateMs)),
      lagCause: lags.toSorted((a, b) => b.p99Ms - a.p99Ms)[0]?.cause ?? null,
      lastBypassMs: bypass.some[0]?.atMs ?? null,
      evidenceMs: parts.runningEvidenceMs() ?? null,
      heldLocks: copier.isThisGateway ? locksBelow(context.gateway.view, prefix).length : null,
      keys: copier.isThisGateway ? keysBelow(prefix) : null,
      copyTroubles: copier.isThisGateway ? copyTroubles(prefix) : null,
      ...reportFactsFlags,
      usedEndpoints: Object.fromEntries(refused.map(([path, count]) => [path, count - (before[path] ?? 0)])),
      quarantined,
      contestedKeys:
        quarantined === 0 ? [] : parts.reverse.contested(prefix, '', contestedShown).map(({ key }) => key),
      bypass: bypass.count,
      rehearsals: last === undefined ? [] : [last],
    };
  };
  serve(gateway, calls.reportFacts, own);

  return async (prefix) => repliesOf(await askAll(gateway, liveGateways(gateway), calls.reportFacts, prefix));
}

/** Why the replication of a rule does not go on. A report is passed around, so this names no key or service. */
function troubleOf(
  replication: ReplicationControl | undefined,
  { of, prefix }: Pick<PhaseRule, 'of' | 'prefix'>,
): string | undefined {
  const progress = replication?.progress(of, prefix);
  if (progress === undefined) return undefined;
  if (replication?.paused !== undefined) return `replication is paused (${replication.paused})`;
  const { problem, cause = unknownCause, breaker } = progress;
  if (problem !== undefined) return cause.names?.length === 0 ? problem : troubleText(cause);
  return breaker && troubleText({ kind: 'deletions' });
}

function troubleText(cause: Cause): string {
  return `${summaryOf(cause)} ("grapevine migrate status" says more)`;
}

export function highest(values: readonly (number | null | undefined)[]): number | null {
  const known = values.filter((value) => typeof value === 'number');
  return known.length === 0 ? null : Math.max(...known);
}

/** What the report shows of the operation of a migration. */
export function operationsOf(
  rules: readonly PhaseRule[],
  peers: Peers,
  facts: readonly GatewayFacts[],
): Omit<NonNullable<RunFacts['operations']>, 'changedSinceSweep'> {
  const known = <T>(values: readonly (T | null)[]): readonly T[] => values.filter((value) => value !== null);
  const timeOf = (of: 'lastLateMs' | 'lastBypassMs'): string | undefined => {
    const ms = highest(facts.map((each) => each[of]));
    return ms === null ? undefined : new Date(ms).toISOString();
  };
  const contested = facts.reduce((sum, { quarantined }) => sum + quarantined, 0);
  const troubles = known(facts.map(({ copyTroubles }) => copyTroubles ?? null));
  const terms = peers.list().flatMap(({ member, facts: told }) =>
    (told?.rules ?? []).map(({ of, prefix, step }) => {
      const rule = rules.find((each) => each.of === of && each.prefix === prefix);
      // A gateway that is at an older step may not know that a newer step has raised the term.
      return { gateway: member.nodeName, of, prefix, term: rule?.step === step ? rule.term : 0 };
    }),
  );
  return {
    repairQueue: {
      length: facts.reduce((sum, { repairs }) => sum + repairs.keys, 0),
      oldestMs: Math.max(0, ...facts.map(({ repairs }) => repairs.oldestMs)),
    },
    copyTroubles: troubles.length === 0 ? null : [...new Set(troubles.flat())],
    tailLagP99Ms: highest(facts.map(({ lagP99Ms }) => lagP99Ms)),
    lastLateAt: timeOf('lastLateMs'),
    lagCause: facts.flatMap(({ lagCause }) => lagCause ?? [])[0],
    // Every gateway knows what all have found.
    bypassWrites: contested + Math.max(0, ...facts.map(({ bypass }) => bypass)),
    // A contested key waits for an operator, not for time to pass.
    lastBypassAt: contested === 0 ? timeOf('lastBypassMs') : undefined,
    heldLocks: highest(facts.map(({ heldLocks }) => heldLocks)),
    unsupportedCalls: facts
      .flatMap(({ usedEndpoints }) => Object.values(usedEndpoints))
      .reduce((sum, count) => sum + count, 0),
    rehearsals: rehearsalsOf(rules, facts),
    terms,
  };
}

/**
 * A rehearsal migrates a prefix of its own with the same code as any other prefix. So it counts for each rule that has had no
 * cutover or rollback since.
 */
function rehearsalsOf(
  rules: readonly PhaseRule[],
  facts: readonly GatewayFacts[],
): RunFacts['operations']['rehearsals'] {
  const good = facts.flatMap(({ rehearsals }) => rehearsals).filter(({ ok }) => ok);
  const newest = good.toSorted((a, b) => b.atMs - a.atMs)[0];
  if (newest === undefined) return [];
  return rules
    .filter((rule) => lastMoveMs(rule) <= newest.atMs)
    .map(({ of, prefix, term }) => ({ of, prefix, term, at: new Date(newest.atMs).toISOString() }));
}
