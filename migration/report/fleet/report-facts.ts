import { isCompared, type PhaseRule } from '../../../src/state/migration/phases.ts';
import type { KeyCopyBack } from '../../reverse/keys/key-copy-back.ts';
import type { BypassControl } from '../bypass/bypass.ts';
import type { RunFacts } from '../run-facts.ts';
import type { PartContext, TailControl } from '../../ports/parts.ts';
import type { ClientRequests } from '../../client-requests.ts';
import type { LastRehearsal } from '../../fleet/last-rehearsal.ts';
import type { Peers } from '../../fleet/peers.ts';
import { locksBelow } from '../../locks/held-locks.ts';
import { lastMoveMs } from '../../fleet/last-move.ts';
import type { LagSamples } from './lag-samples.ts';
import { askAll, liveGateways, repliesOf, serve } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';
import { problemLengthMax, type GatewayFacts } from '../../calls/schemas.ts';

export interface ReportFactParts {
  readonly requests: ClientRequests;
  readonly bypass: BypassControl;
  /** Copies from Consul; undefined: this gateway has none. */
  readonly tail: TailControl | undefined;
  readonly reverse: KeyCopyBack;
  readonly rehearsals: LastRehearsal;
  readonly lags: LagSamples;
  /** When the window of the rule with this prefix began. What happened before does not count. */
  readonly windowStartMs: (prefix: string) => number;
  /** Calls of refused endpoints up to that time, by path. */
  readonly refusedBefore: (startMs: number) => Readonly<Record<string, number>>;
  /** Of this program. */
  readonly version: string;
}

/** Answers how to gather the facts of all gateways about a prefix, by node name. */
export function openReportFacts(
  context: PartContext,
  parts: ReportFactParts,
): (prefix: string) => Promise<ReadonlyMap<string, GatewayFacts>> {
  const { gateway, phases, copier } = context;

  /** Trouble with the catalog does not concern the keys below a prefix. */
  const copyTroubles = (asked: string): string[] =>
    phases.rules.flatMap(({ of, prefix }) => {
      const problem = parts.tail?.progress(of, prefix)?.problem;
      if (problem === undefined || (of === 'catalog' && asked !== '')) return [];
      // A report is shown to tokens that may not read the services.
      const shown = problem.replace(
        /(in a URL): .*?\. Rename/s,
        '$1 ("grapevine migrate status" names them). Rename',
      );
      return [`${of} ${JSON.stringify(prefix)}: ${shown}`.slice(0, problemLengthMax)];
    });
  const keysBelow = (prefix: string): number =>
    phases.rules
      .filter((rule) => rule.of === 'kv' && rule.prefix.startsWith(prefix) && isCompared(rule.phase))
      .reduce((sum, rule) => sum + (parts.tail?.progress('kv', rule.prefix)?.items ?? 0), 0);
  const own = (prefix: string): GatewayFacts => {
    const last = parts.rehearsals.last();
    const startMs = parts.windowStartMs(prefix);
    const before = parts.refusedBefore(startMs);
    const refused = Object.entries(parts.requests.interceptor.unsupportedEndpoints);
    return {
      version: parts.version,
      repairs: parts.requests.intents.repairsBelow(prefix),
      lagP99Ms: copier.isHere ? parts.lags.p99Ms(startMs) : null,
      heldLocks: copier.isHere ? locksBelow(context.gateway.view, prefix).length : null,
      keys: copier.isHere ? keysBelow(prefix) : null,
      copyTroubles: copier.isHere ? copyTroubles(prefix) : null,
      usedEndpoints: Object.fromEntries(refused.map(([path, count]) => [path, count - (before[path] ?? 0)])),
      quarantined: parts.reverse.state(prefix)?.quarantined ?? 0,
      bypass: parts.bypass.bypass(prefix, startMs).count,
      rehearsals: last === undefined ? [] : [last],
    };
  };
  serve(gateway, calls.reportFacts, own);

  return async (prefix) => repliesOf(await askAll(gateway, liveGateways(gateway), calls.reportFacts, prefix));
}

/** What the report shows of the operation of a migration. */
export function operationsOf(
  rules: readonly PhaseRule[],
  peers: Peers,
  facts: readonly GatewayFacts[],
): Omit<NonNullable<RunFacts['operations']>, 'changedSinceSweep'> {
  const known = <T>(values: readonly (T | null)[]): readonly T[] => values.filter((value) => value !== null);
  const lags = known(facts.map(({ lagP99Ms }) => lagP99Ms));
  const locks = known(facts.map(({ heldLocks }) => heldLocks));
  const troubles = known(facts.map(({ copyTroubles }) => copyTroubles ?? null));
  const terms = peers.list().flatMap(({ member, facts: told }) =>
    (told?.rules ?? []).map(({ of, prefix, step }) => {
      const rule = rules.find((each) => each.of === of && each.prefix === prefix);
      // A gateway that acts on an older step may have missed that the term rose with the newer one.
      return { gateway: member.nodeName, of, prefix, term: rule?.step === step ? rule.term : 0 };
    }),
  );
  return {
    repairQueue: {
      length: facts.reduce((sum, { repairs }) => sum + repairs.keys, 0),
      oldestMs: Math.max(0, ...facts.map(({ repairs }) => repairs.oldestMs)),
    },
    copyTroubles: troubles.length === 0 ? null : [...new Set(troubles.flat())],
    tailLagP99Ms: lags.length === 0 ? null : Math.max(...lags),
    // Every gateway knows what all have found.
    bypassWrites:
      facts.reduce((sum, { quarantined }) => sum + quarantined, 0) +
      Math.max(0, ...facts.map(({ bypass }) => bypass)),
    heldLocks: locks.length === 0 ? null : Math.max(...locks),
    unsupportedCalls: facts
      .flatMap(({ usedEndpoints }) => Object.values(usedEndpoints))
      .reduce((sum, count) => sum + count, 0),
    rehearsals: rehearsalsOf(rules, facts),
    terms,
  };
}

/**
 * A rehearsal walks a prefix of its own with the code that walks every other. So it counts for each rule whose authority has
 * not moved since.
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
