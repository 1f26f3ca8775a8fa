import { Kind } from '../../../src/state/kinds.ts';
import type { MirrorRecord } from '../../../src/state/migration/mirror.ts';
import type { MigrationPart, PartContext } from '../../ports/parts.ts';
import { gatewayKeys } from '../../consul/rules/gateway-keys.ts';
import { type BypassWrite, FoundWrites, lastOfEachKey, nameOf, type OpenWrite } from './found-writes.ts';
import { WatchedRules } from './watched-rules.ts';
import { bypassBatchMax, calls } from '../../calls/table.ts';
import { ask as askOne, askAll, liveGateways, serve, type ReplyOf } from '../../calls/calls.ts';
import type { PartsStatus } from '../../status.ts';
import { Task } from '../../../src/kernel/task.ts';

export interface BypassControl {
  /** Writes below a prefix that any gateway found within `migration.bypass_window`, and not before `fromMs`, the newest first. */
  bypass(prefix: string, fromMs?: number): { readonly count: number; readonly some: readonly BypassWrite[] };
}

export interface BypassPart extends MigrationPart<PartsStatus['bypass']>, BypassControl {
  /** The last such write of each key below a prefix in the report's window, the oldest first. */
  inWindow(prefix: string): readonly BypassWrite[];
  /** Called with what is copied from Consul, in this order, before it is stored. */
  applying(records: readonly MirrorRecord[]): void;
  /** The same for a key that any gateway has read at Consul after a refused compare-and-set. */
  refreshed(record: MirrorRecord): void;
}

type OwnWrite = Pick<OpenWrite, 'index' | 'deleted'> & { readonly locked?: boolean | undefined };

export interface BypassOptions {
  /** What this gateway wrote at Consul (dual-write/own-writes.ts); undefined: it writes nothing there. */
  readonly own:
    | {
        latest(key: string, index: number): OwnWrite | undefined;
        mayBeOwn(key: string, index: number): boolean;
      }
    | undefined;
  /** Whether a write of the key by this gateway is under way, or its outcome is not known yet. */
  readonly isOpen: (key: string) => boolean;
  /** In place of the defaults, for tests. */
  readonly graceMs?: number;
  readonly patienceMs?: number;
}

/** A write at Consul of which no gateway has said yet that it is its own. Times are monotonic milliseconds. */
interface UnexplainedWrite extends OpenWrite {
  readonly sinceMs: number;
  /** An earlier copier saw it first, and had left out its own writes. */
  readonly isAdopted: boolean;
  /** When the gateways are asked next. */
  dueMs: number;
}

/** A gateway may take so long from Consul's response until it knows its own write. */
const defaultGraceMs = 2000;
/** How long a write is kept open for gateways that do not respond, or do not know the outcome of their own. */
const defaultPatienceMs = 30_000;
/** Bounds. The values are estimates. */
const unexplainedMax = 100_000;
const shownMax = 100;
/** A shorter window of the report must not hide a nightly job. */
const dayMs = 24 * 3_600_000;

type LatestWrite = ReplyOf<typeof calls.latestWrites>[number];

/** A short lock can end at Consul before the locked version has reached the gateway that sees the end. */
function isEndOfLock(own: OwnWrite, seen: OpenWrite): boolean {
  return own.locked === true && own.index > (seen.freeAfterIndex ?? Infinity);
}

/** Whether a gateway's write has led to what was seen at Consul. */
function isResultOf(own: OwnWrite, seen: OpenWrite): boolean {
  return isEndOfLock(own, seen) || (seen.deleted ? own.deleted : own.index === seen.index && !own.deleted);
}

/**
 * Finds clients whose writes to Consul bypass the gateways. Whatever the copier brings from Consul must have been
 * written by a gateway; all gateways are asked whose write it was. Two kinds of writes need no explanation: those of
 * Consul itself, which frees or deletes keys when a session ends, and those from before all gateways wrote to both sides.
 *
 * No client is accused in doubt. A write that may be a gateway's, because that gateway did not learn its index, does not
 * respond, or was restarted, is logged and counted as not looked at. A client that bypasses the gateways will write again.
 */
export function openBypass(context: PartContext, { own, isOpen, ...options }: BypassOptions): BypassPart {
  const { gateway, phases, evidence, copier } = context;
  const { graceMs = defaultGraceMs, patienceMs = defaultPatienceMs } = options;
  const countFound = gateway.metrics.counter('bypass.writes');
  const countNotLookedAt = gateway.metrics.counter('bypass.not_looked_at');
  const rules = new WatchedRules(context);
  const unexplained = new Map<string, UnexplainedWrite>();
  /** The names of writes that this gateway has replicated. Their records are in its log, but it did not make them. */
  const copied = new Set<string>();
  const { bypassWindowMs, reportWindowMs } = context.settings;
  // Another copier adopts open writes only while they are remembered, so a short window must not end that early.
  const rememberedMs = Math.max(bypassWindowMs, 2 * patienceMs);
  const stored = new FoundWrites(gateway, rememberedMs, Math.max(dayMs, rememberedMs, reportWindowMs));
  /** Found, and not stored yet. */
  let found: readonly BypassWrite[] = [];
  let total = 0;
  const startedMs = gateway.clock.monoMs();
  /** When each gateway was last seen alive. A gateway that is restarting cannot be asked, and may have made the write. */
  const lastAliveMs = new Map<string, number>();
  /** When that was last noted. A gateway with an earlier time is away. */
  let notedMs = -Infinity;

  /** What this gateway wrote before it was started again, as its store says. */
  const ownStored = (key: string, index: number): OwnWrite | undefined => {
    const row = gateway.view.get(Kind.kv, key);
    if (row === undefined || row.stamp > index || copied.has(nameOf({ key, index: row.stamp })))
      return undefined;
    const writer = gateway.view.origins().find(({ ref }) => ref === row.origin);
    if (writer?.nodeId !== gateway.nodeId) return undefined;
    return { index: row.stamp, deleted: row.value === null, locked: row.ix !== null };
  };

  serve(gateway, calls.latestWrites, (asked) =>
    asked.map(({ key, index }): LatestWrite => {
      const known = own?.latest(key, index);
      const inStore = ownStored(key, index);
      const latest = (inStore?.index ?? 0) > (known?.index ?? 0) ? inStore : known;
      return {
        index: latest?.index ?? 0,
        deleted: latest?.deleted ?? false,
        locked: latest?.locked ?? false,
        open: isOpen(key),
        mayBeOwn: latest?.index !== index && own?.mayBeOwn(key, index) === true,
        runningMs: gateway.clock.monoMs() - startedMs,
      };
    }),
  );

  const inWindow = (): readonly BypassWrite[] => [...stored.found(), ...found];
  const recent = (): readonly BypassWrite[] => {
    const sinceMs = gateway.clock.fleetMs() - bypassWindowMs;
    return inWindow().filter(({ atMs }) => atMs >= sinceMs);
  };
  gateway.metrics.gauge('bypass.recent', () => recent().length);

  /** The replies of all live gateways. Undefined: a gateway did not respond. */
  const ask = async (
    writes: readonly UnexplainedWrite[],
  ): Promise<(readonly LatestWrite[] | undefined)[]> => {
    const body = writes.map(({ key, index }) => ({ key, index }));
    const answers = await askAll(gateway, liveGateways(gateway), calls.latestWrites, body);
    return answers.map((each) => (each.ok && each.reply.length === writes.length ? each.reply : undefined));
  };

  const isGatewayAway = (nowMs: number): boolean =>
    [...lastAliveMs.values()].some((lastMs) => lastMs < notedMs && nowMs - lastMs < patienceMs);

  /** Whether a gateway that was alive when the write was seen has gone since, or has forgotten what it wrote. */
  const isWitnessLost = (
    write: UnexplainedWrite,
    told: readonly (LatestWrite | undefined)[],
    nowMs: number,
  ): boolean =>
    !write.isAdopted &&
    (told.some((one) => (one?.runningMs ?? Infinity) < nowMs - write.sinceMs) ||
      [...lastAliveMs.values()].some((lastMs) => lastMs < notedMs && lastMs >= write.sinceMs - graceMs));

  /** Replication may bring a write long after it was made, so a gateway that went or came back just before may have made it. */
  const mayBeForgotten = (
    write: UnexplainedWrite,
    told: readonly (LatestWrite | undefined)[],
    nowMs: number,
  ): boolean => {
    const inPhaseMs = gateway.clock.fleetMs() - (phases.ofKey(write.key)?.sinceMs ?? 0);
    const recentStartMs = Math.min(inPhaseMs, nowMs - write.sinceMs + patienceMs);
    return (
      write.isAdopted ||
      told.some((one) => (one?.runningMs ?? Infinity) < recentStartMs) ||
      [...lastAliveMs.values()].some((lastMs) => lastMs < notedMs)
    );
  };

  const explain = async (writes: readonly UnexplainedWrite[]): Promise<void> => {
    // A reply may take longer than `graceMs`, and tells of the time when it was made.
    const nowMs = gateway.clock.monoMs();
    const replies = await ask(writes);
    for (const [at, write] of writes.entries()) {
      const told = replies.map((reply) => reply?.[at]);
      const latest = told.reduce((a, b) => ((b?.index ?? 0) > (a?.index ?? 0) ? b : a), undefined);
      const isGateways = latest !== undefined && isResultOf(latest, write);
      const isUncertain = isGatewayAway(nowMs) || told.some((one) => one === undefined || one.open);
      // The first question comes early. Otherwise the gateways' own writes would be stored as open, and sent to all, in each round.
      const isProved = isGateways && (!isUncertain || (!write.deleted && latest.index === write.index));
      if (!isProved && nowMs - write.sinceMs < graceMs) {
        write.dueMs = write.sinceMs + graceMs;
        continue;
      }
      if (!isGateways && isUncertain && nowMs - write.sinceMs < patienceMs) {
        write.dueMs = nowMs + graceMs;
        continue;
      }
      unexplained.delete(nameOf(write));
      if (isGateways) continue;
      const isInDoubt = told.some((one) => one === undefined || one.open || one.mayBeOwn === true);
      if (isInDoubt || isWitnessLost(write, told, nowMs)) leaveUndecided(write);
      else report(write, mayBeForgotten(write, told, nowMs));
    }
  };

  const leaveUndecided = ({ key, index }: UnexplainedWrite): void => {
    countNotLookedAt();
    gateway.log.info(
      { key, index },
      'it cannot be told whether a gateway or a client made this write at Consul',
    );
  };

  const report = ({ key, index, deleted, sinceMs }: UnexplainedWrite, isOriginUnknown: boolean): void => {
    const atMs = Math.round(gateway.clock.fleetMs() - (gateway.clock.monoMs() - sinceMs));
    found = [...found, { key, index, deleted, atMs, ...(isOriginUnknown && { isOriginUnknown }) }];
    total += 1;
    countFound();
    // Reports are shared with people who may not read the keys. So only the status and the log name the key.
    const where = JSON.stringify(phases.ofKey(key)?.prefix ?? '');
    evidence.mark(
      'bypass',
      `a key below ${where} was ${deleted ? 'deleted' : 'written'} directly at Consul (index ${index})`,
    );
    gateway.log.warn({ key, index, deleted }, 'a key was written directly at Consul');
  };

  const noteCopied = (name: string): void => {
    copied.add(name);
    // The oldest one: sets keep the order in which they were filled.
    for (const oldest of copied) {
      if (copied.size <= unexplainedMax) break;
      copied.delete(oldest);
    }
  };

  /** When a session ends, Consul itself frees or deletes the key that it held. */
  const mayBeSessionEnd = ({ key, ix }: MirrorRecord): boolean => {
    const earlier = gateway.view.get(Kind.kv, key);
    return ix === null && earlier !== undefined && earlier.value !== null && earlier.ix !== null;
  };

  /** The index of the stored version of a key, if that is older than `index`. Otherwise 0: the version before it is not known. */
  const storedBefore = (key: string, index: number): number => {
    const stamp = gateway.view.get(Kind.kv, key)?.stamp ?? 0;
    return stamp < index ? stamp : 0;
  };

  const seenWrite = ({ key, stamp, value, ix }: MirrorRecord): OpenWrite => ({
    key,
    index: stamp,
    deleted: value === null,
    ...(ix === null && { freeAfterIndex: storedBefore(key, stamp) }),
  });

  serve(gateway, calls.foreignWrite, (write) => {
    const { key, index, freeAfterIndex } = write;
    if (!rules.isWatched(key, index)) return {};
    // The sender may be behind the copier.
    lookAt(
      freeAfterIndex === undefined
        ? write
        : { ...write, freeAfterIndex: Math.max(freeAfterIndex, storedBefore(key, index)) },
    );
    return {};
  });

  const lookAt = (write: OpenWrite, isAdopted = false): void => {
    const nowMs = gateway.clock.monoMs();
    const name = nameOf(write);
    if (unexplained.has(name)) return;
    noteCopied(name);
    if (unexplained.size >= unexplainedMax) countNotLookedAt();
    else unexplained.set(name, { ...write, isAdopted, sinceMs: nowMs, dueMs: nowMs });
  };

  /** A write that no gateway has been asked about is left to the next round, if there is one. */
  const store = async (isLast = false): Promise<void> => {
    const fresh = found;
    await stored.store(
      fresh,
      // This gateway's own writes are not stored as open: they need no explanation, and after a restart it would not recognise
      // them.
      [...unexplained.values()].filter((write) => {
        if (!isLast && !write.isAdopted && write.dueMs === write.sinceMs) return false;
        const latest = own?.latest(write.key, write.index);
        const isOwn = latest !== undefined && (latest.index === write.index || isEndOfLock(latest, write));
        return !isOwn && own?.mayBeOwn(write.key, write.index) !== true;
      }),
    );
    found = found.slice(fresh.length);
  };

  /** Takes over the writes that an earlier copier left unexplained, including this gateway before its restart. */
  const adopt = (): void => {
    for (const write of stored.open()) if (!copied.has(nameOf(write))) lookAt(write, true);
  };

  const round = async (signal: AbortSignal): Promise<number> => {
    const nowMs = gateway.clock.monoMs();
    notedMs = nowMs;
    for (const { nodeId, alive } of gateway.gateways()) if (alive) lastAliveMs.set(nodeId, nowMs);
    for (const [nodeId, lastMs] of lastAliveMs)
      if (nowMs - lastMs >= 2 * patienceMs) lastAliveMs.delete(nodeId);
    const due: UnexplainedWrite[] = [];
    for (const write of unexplained.values()) {
      if (due.length >= bypassBatchMax) break;
      if (write.dueMs <= nowMs) due.push(write);
    }
    if (due.length > 0 && !signal.aborted) await explain(due);
    if (copier.isThisGateway) adopt();
    await store();
    return graceMs / 4;
  };
  const task = new Task(gateway.clock, {
    round,
    retryMs: graceMs,
    onProblem: (problem) =>
      gateway.log.warn({ problem }, 'writes that bypass the gateways could not be checked'),
  });

  return {
    applying: (records) => {
      for (const record of records) {
        const { kind, key, stamp } = record;
        if (kind !== Kind.kv || key.startsWith(gatewayKeys) || !rules.isWatched(key, stamp)) continue;
        if (!mayBeSessionEnd(record)) lookAt(seenWrite(record));
      }
    },
    refreshed: (record) => {
      const { key, stamp: index, value } = record;
      const earlier = gateway.view.get(Kind.kv, key);
      const isKnown = value === null ? !earlier?.value : earlier?.stamp === index;
      if (isKnown || key.startsWith(gatewayKeys) || mayBeSessionEnd(record) || copier.nodeName === undefined)
        return;
      noteCopied(nameOf({ key, index }));
      // The copier may be down. A client that bypasses the gateways will write again.
      askOne(gateway, copier.nodeName, calls.foreignWrite, seenWrite(record)).catch(() => countNotLookedAt());
    },
    inWindow: (prefix) => lastOfEachKey(inWindow().filter(({ key }) => key.startsWith(prefix))),
    bypass: (prefix, fromMs = 0) => {
      const below = recent().filter(({ key, atMs }) => key.startsWith(prefix) && atMs >= fromMs);
      return { count: below.length, some: below.slice(-shownMax).toReversed() };
    },
    start: () => {
      adopt();
      stored.start();
      rules.start();
      task.start();
    },
    stop: async () => {
      stored.stop();
      await Promise.all([task.stop(), rules.stop()]);
      // What was found since the last round must survive the stop.
      await store(true);
    },
    status: () => ({
      looksAt: rules.names,
      waiting: unexplained.size,
      total,
      recent: recent().length,
      some: recent().slice(-shownMax).toReversed(),
    }),
  };
}
