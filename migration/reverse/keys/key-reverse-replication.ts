// Reverse replication of keys, from the gateways to Consul. The catalog has its own, in ../catalog.
//
// Promise: from a cutover until `final`, Consul receives every write of the gateways, so that a rollback loses nothing.
//
// Mechanism: each owner queues the keys that its commits touch, and writes them in transactions (rule-reverse-replication.ts). After a
// start or an overflow, a sweep compares both sides instead.
//
// Rules:
// B1. Every write is conditional on the index that the key was known to have at Consul. A key that another client has changed
//     there is *contested*, and is not overwritten until an operator decides.
// B2. Every transaction checks the term key, so Consul refuses a gateway that has missed a rollback.
// B3. Every transaction writes a progress key. It tells whether a transaction without a response was applied, and whether Consul
//     was restored.
// B4. A key is deleted at Consul only if a tombstone proves that a client has deleted it.

import { copyingOf, type PhaseRule } from '../../../src/state/migration/phases.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { keyOfTopic, topic } from '../../../src/state/topics.ts';
import type { Leadership } from '../../ports/gateway-port.ts';
import { actsFor, leadershipOf } from '../../ports/leadership.ts';
import { hasConsul, type MigrationPart, type PartContext } from '../../ports/parts.ts';
import { readGrants, Zones } from '../../../src/state/zones/zones.ts';
import { isGatewayKey } from '../../consul/rules/gateway-keys.ts';
import { TermKeys } from '../../consul/write/term-keys.ts';
import { writeMark } from './contested-marks.ts';
import { ReverseStore, keepBaseline, type ContestedKey } from './reverse-store.ts';
import { RuleReverseReplication, type KeyReverseState } from './rule-reverse-replication.ts';
import { ballotOf } from './source-continuity.ts';
import type { SweepResult } from './sweep-keys.ts';
import type { Consul } from '../../consul/consul.ts';
import { until } from '../../../src/kernel/clock.ts';

/**
 * Replicates keys to Consul from a cutover until `final`, so that a rollback is possible. Each gateway does this for the zones
 * that it owns, or whose group it leads.
 */
export interface KeyReverseReplication extends MigrationPart {
  /** Undefined: this gateway runs no reverse replication for the prefix. */
  state(prefix: string): KeyReverseState | undefined;
  /** Resolves once everything was compared and copied; to false where that takes longer than `waitMs`. */
  drained(prefix: string, waitMs: number): Promise<boolean>;
  /** As `drained`, for what was written before the call. While clients write, the queue may never be empty. */
  caughtUp(prefix: string, waitMs: number): Promise<boolean>;
  /** Compares all keys below the prefix. Keys that differ are copied, or are contested. */
  sweep(prefix: string): Promise<SweepResult>;
  /**
   * Does before the write pause of a rollback all work on locks that would not fit into it. Resolves to false after `waitMs`.
   * Otherwise `handOver` or `keepAuthority` must follow.
   */
  prepareLocks(prefix: string, waitMs: number): Promise<boolean>;
  /**
   * Ends reverse replication for a rollback, in the write pause and once it is drained: Consul gets the locks as they are at the gateways.
   * Rejects if it refuses one, unless `mayLoseLocks`, or after `waitMs`.
   */
  handOver(prefix: string, mayLoseLocks: boolean, waitMs?: number): Promise<void>;
  /** The rollback was called off: the locks go back to the keeper. */
  keepAuthority(prefix: string): void;
  /** Resolves once the keeper has taken the lock of a key, or all locks of a rule, that it is to hold; to false after `waitMs`. */
  untilKept(what: { readonly key: string } | { readonly prefix: string }, waitMs: number): Promise<boolean>;
  /**
   * The index from which this gateway must keep tombstones; undefined: it need not. Only a tombstone proves that a client
   * deleted a key, so it stays until Consul has the deletion.
   */
  tombstonesNeededFrom(): number | undefined;
  /** The first contested keys that come after `after`, in bytewise order. */
  contested(prefix: string, after: string, limit: number): readonly ContestedKey[];
  /** An operator decides which side's values of these contested keys stay. */
  keep(keys: readonly string[], side: 'here' | 'consul'): Promise<void>;
}

/** The longest write pause. */
const handOverMs = 10_000;
/** How long a twin may outlive its session. */
const twinEndMs = 3000;
/** A backlog that takes this long leaves most of the default write pause to the locks. */
const shortBacklogMs = 500;

/** `untilApplied`: resolves once all gateways have applied the step of a rule, or have had their time. */
export function openKeyReverseReplication(
  context: PartContext,
  untilApplied: (rule: PhaseRule) => Promise<unknown> = () => Promise.resolve(),
): KeyReverseReplication {
  const { gateway, phases, settings, evidence } = context;
  const store = new ReverseStore(gateway, async ({ key, contested }) => {
    if (hasConsul(context)) await writeMark(context.consul, key, contested);
  });
  const running = new Map<string, RuleReverseReplication>();
  /** The result of `ownZones` when each reverse replication started. */
  const zonesOf = new WeakMap<RuleReverseReplication, string | undefined>();
  /** By prefix: the ballot in which this gateway last saw the rule before its cutover. */
  const ballotsBefore = new Map<string, number>();
  const stops: (() => void)[] = [];
  let changing: Promise<void> = Promise.resolve();
  const { metrics } = gateway;
  const counters = {
    written: metrics.counter('reverse.written'),
    removed: metrics.counter('reverse.removed'),
    batches: metrics.counter('reverse.batches'),
    contested: metrics.counter('reverse.bypass_writes'),
    restored: metrics.counter('reverse.source_lost'),
  };
  metrics.gauge('reverse.pending', () =>
    [...running.values()].reduce((total, { state }) => total + state.pending, 0),
  );
  metrics.gauge('reverse.lag', () =>
    Math.max(0, ...[...running.values()].map(({ lagMs }) => (lagMs === Infinity ? -1 : lagMs))),
  );
  metrics.gauge('reverse.quarantined', () => store.contestedCount(''));

  const isOwn = (key: string, prefix: string): boolean =>
    !isGatewayKey(key) && phases.ofKey(key)?.prefix === prefix && gateway.ownerOf(key) === gateway.nodeId;

  const leadershipsUnder = (zones: Zones, prefix: string): Leadership[] =>
    gateway
      .leaderships()
      .filter(({ groupId }) => zones.under(prefix).some(({ value }) => value.ownerId === groupId));

  const open = (consul: Consul, rule: PhaseRule, zones: Zones): RuleReverseReplication => {
    const leaderships = leadershipsUnder(zones, rule.prefix);
    const isLedSince = leaderships.length > 0 && ballotsBefore.get(rule.prefix) === ballotOf(leaderships);
    const one = new RuleReverseReplication({
      gateway,
      rule,
      store,
      zones,
      consul,
      termKeys: new TermKeys(consul),
      isOwn: (key) => isOwn(key, rule.prefix),
      leaderships,
      isOwnCutover: rule.byNode === gateway.nodeId || isLedSince,
      untilApplied: () => untilApplied(rule),
      agreed: () => phases.source,
      identity: context.identity,
      keysMax: settings.reverseKeysMax,
      onContested: (why) => {
        counters.contested();
        const where = JSON.stringify(rule.prefix);
        evidence.mark('bypass', `a key below ${where} was ${why} at Consul, bypassing the gateways`);
      },
      onRestored: (why) => {
        counters.restored();
        evidence.mark('fork', `reverse replication of ${rule.prefix}: ${why}`);
      },
      count: (what, by) => counters[what](by),
    });
    one.start();
    return one;
  };

  /** The zones that keys below a prefix are in, and which of these are this gateway's; undefined: none is. */
  const ownZones = (zones: Zones, prefix: string): string | undefined => {
    const owners = zones.under(prefix).map(({ value }) => ({
      prefix: value.prefix,
      term: value.term,
      isOwn: actsFor(gateway, value.ownerId),
      ballot: leadershipOf(gateway, value.ownerId)?.ballot,
    }));
    return owners.some(({ isOwn: isMine }) => isMine) ? JSON.stringify(owners) : undefined;
  };

  /** Starts and stops copying by the phases of the rules, and by who owns what. */
  const align = async (): Promise<void> => {
    const zones = new Zones(readGrants(gateway.view));
    for (const { of, prefix, phase } of phases.rules) {
      if (of === 'kv' && phase === 'local-reads')
        ballotsBefore.set(prefix, ballotOf(leadershipsUnder(zones, prefix)));
    }
    const wanted = new Map(
      phases.rules
        .filter((rule) => rule.of === 'kv' && copyingOf(rule.phase) === 'to-source')
        .map((rule) => [rule.prefix, { rule, zones: ownZones(zones, rule.prefix) }] as const)
        .filter(([, each]) => each.zones !== undefined),
    );
    for (const [prefix, one] of running) {
      const now = wanted.get(prefix);
      const isSameRule = now?.rule.term === one.rule.term && now.rule.step === one.rule.step;
      if (isSameRule && now.zones === zonesOf.get(one)) continue;
      running.delete(prefix);
      await one.stop();
      const baseline = store.baseline(prefix);
      if (baseline === undefined) continue;
      const phase = phases.rules.find((each) => each.of === 'kv' && each.prefix === prefix)?.phase;
      // Ownership has changed, so this gateway's records of single keys become outdated.
      if (phase === 'cutover') await store.write(keepBaseline(prefix, { ...baseline, over: true }));
      else await store.forget(prefix, (key) => (phases.ofKey(key)?.prefix ?? prefix) === prefix);
    }
    for (const [prefix, { rule, zones: own }] of wanted) {
      if (running.has(prefix) || !hasConsul(context)) continue;
      const one = open(context.consul, rule, zones);
      running.set(prefix, one);
      zonesOf.set(one, own);
    }
  };

  const realign = (): void => {
    changing = changing.then(align).catch((error: unknown) => {
      gateway.log.error({ why: String(error) }, 'reverse replication could not be started or stopped');
    });
  };

  const onCommit = (touched: ReadonlySet<string>): void => {
    if (touched.has(topic.zones) || touched.has(topic.groups)) realign();
    if (running.size === 0) return;
    const deleted: [RuleReverseReplication, string][] = [];
    for (const name of touched) {
      const key = keyOfTopic(name);
      if (key === undefined) continue;
      const rule = phases.ofKey(key);
      const one = rule === undefined ? undefined : running.get(rule.prefix);
      if (one === undefined || !isOwn(key, one.rule.prefix)) continue;
      if (gateway.view.get(Kind.kv, key)?.value) one.committed(key);
      else deleted.push([one, key]);
    }
    // A batch may end inside a commit, and Consul must get the new key of a moved item first.
    for (const [one, key] of deleted) one.committed(key);
  };

  const runningAt = async (prefix: string): Promise<RuleReverseReplication> => {
    const one = running.get(prefix);
    if (one === undefined) throw new Error('this gateway runs no reverse replication');
    return Promise.resolve(one);
  };

  const hurried = (prefix: string): RuleReverseReplication | undefined => {
    const one = running.get(prefix);
    one?.hurry();
    return one;
  };

  const drained = (prefix: string, waitMs: number): Promise<boolean> =>
    until(gateway.clock, () => hurried(prefix)?.drained === true, waitMs);

  const caughtUp = (prefix: string, waitMs: number): Promise<boolean> => {
    let sweptMs: number | undefined;
    const isCaughtUp = (): boolean => {
      const one = hurried(prefix);
      // Until a sweep has ended, it still queues keys that were written long ago.
      sweptMs = one === undefined || one.lagMs === Infinity ? undefined : (sweptMs ?? gateway.clock.monoMs());
      return sweptMs !== undefined && one?.hasCopiedUpTo(sweptMs) === true;
    };
    return until(gateway.clock, isCaughtUp, waitMs);
  };

  /** What clients write during one catch-up is left for the write pause. So it is repeated until it is short, or gets no shorter. */
  const shortenBacklog = async (prefix: string, waitMs: number): Promise<void> => {
    const endMs = gateway.clock.monoMs() + waitMs;
    for (let lastMs = Infinity; ;) {
      const startMs = gateway.clock.monoMs();
      if (!(await caughtUp(prefix, Math.max(0, endMs - startMs)))) return;
      const tookMs = gateway.clock.monoMs() - startMs;
      if (tookMs <= shortBacklogMs || (tookMs >= lastMs && running.get(prefix)?.isBehind !== true)) return;
      lastMs = tookMs;
    }
  };

  return {
    start: () => {
      stops.push(gateway.onCommit(onCommit), phases.onChange(realign));
      realign();
    },
    stop: async () => {
      for (const stop of stops.splice(0)) stop();
      await changing;
      await Promise.all([...running.values()].map((one) => one.stop()));
      running.clear();
    },
    status: () => ({ rules: [...running.values()].map(({ status }) => status) }),
    state: (prefix) => {
      const one = running.get(prefix);
      return one === undefined ? undefined : { ...one.state, quarantined: store.contestedCount(prefix) };
    },
    drained,
    caughtUp,

    sweep: (prefix) => runningAt(prefix).then((one) => one.sweep()),
    prepareLocks: async (prefix, waitMs) => {
      const endMs = gateway.clock.monoMs() + waitMs;
      await shortenBacklog(prefix, waitMs / 4);
      const { locks } = await runningAt(prefix);
      locks.prepare();
      // Without time left, the coordinator has given up already.
      const isPrepared = waitMs > 0 && (await caughtUp(prefix, endMs - gateway.clock.monoMs()));
      // No twin ends in the write pause.
      if (isPrepared) await until(gateway.clock, () => !locks.hasEndedHolder, twinEndMs);
      else locks.keep();
      return isPrepared;
    },
    handOver: async (prefix, mayLoseLocks, waitMs = handOverMs) => {
      const one = await runningAt(prefix);
      // `waitMs` is the rest of the write pause, after which the gateways grant locks again.
      const endMs = gateway.clock.monoMs() + waitMs;
      await until(gateway.clock, () => !one.locks.awaitsRelease, waitMs / 4);
      one.locks.restore(mayLoseLocks);
      await one.assertUnbroken();
      if (!(await drained(prefix, endMs - gateway.clock.monoMs())) || running.get(prefix) !== one)
        throw new Error('Consul did not get all locks in time');
      one.locks.assertRestored();
    },
    keepAuthority: (prefix) => running.get(prefix)?.locks.keep(),
    untilKept: async (what, waitMs) => {
      await changing;
      if ('prefix' in what)
        return until(gateway.clock, () => running.get(what.prefix)?.locks.isSettled !== false, waitMs);
      const prefix = phases.ofKey(what.key)?.prefix ?? '';
      const isKept = (): boolean => running.get(prefix)?.locks.awaitsKeeper(what.key) !== true;
      // Consul may be back from a restart, and the next retry seconds away.
      if (!isKept()) running.get(prefix)?.retryNow();
      return until(gateway.clock, isKept, waitMs);
    },
    tombstonesNeededFrom: () => {
      const zones = new Zones(readGrants(gateway.view));
      const indexes = phases.rules
        .filter(
          ({ of, phase, prefix }) =>
            of === 'kv' && phase === 'cutover' && ownZones(zones, prefix) !== undefined,
        )
        .map(({ prefix }) => running.get(prefix)?.replicatedThrough ?? 0);
      return indexes.length === 0 ? undefined : Math.min(...indexes);
    },
    contested: (prefix, after, limit) => {
      const found: ContestedKey[] = [];
      for (const each of store.contested(prefix, after)) {
        if (found.length >= limit) break;
        found.push(each);
      }
      return found;
    },
    keep: async (keys, side) => {
      for (const key of keys) {
        const rule = phases.ofKey(key);
        const one = rule === undefined ? undefined : running.get(rule.prefix);
        if (one === undefined)
          throw new Error(`${JSON.stringify(key)} is not replicated to Consul by this gateway`);
        await (side === 'here' ? one.keepHere(key) : one.keepConsuls(key));
      }
    },
  };
}
