import { Kind } from '../../../../src/state/kinds.ts';
import type { MigrationKind, PhaseRule } from '../../../../src/state/migration/phases.ts';
import type { Row } from '../../../../src/state/store.ts';
import { ChangeFeed, type ToldChange } from '../../../calls/change-feed.ts';
import type { GatewayMember } from '../../../ports/gateway-port.ts';
import type { AcknowledgedWrite, PartContext } from '../../../ports/parts.ts';
import type { Delay, Evidence } from '../../evidence/evidence.ts';
import type { GatewayVersions } from './gateway-versions.ts';

/** A change on its way to this gateway. It was made between `earliestMs` and `latestMs`. Times are monotonic. */
export interface Change {
  readonly told: ToldChange;
  readonly rule: PhaseRule;
  readonly from: Delay['from'];
  readonly earliestMs: number;
  readonly latestMs: number;
  /** Undefined: not yet. */
  arrived?: readonly [earliestMs: number, latestMs: number] | undefined;
  isCounted?: true;
}

export interface ArrivalsParts {
  readonly evidence: Evidence;
  readonly versions: GatewayVersions;
  /** Undefined: this gateway does not replicate the rule. */
  readonly lagOf?: (of: MigrationKind, prefix: string) => { lagMs: number; backfilled: boolean } | undefined;
  readonly onArrival: (afterMs: number) => void;
}

const changesMax = 20_000;
/** A change is kept for the reads whose comparison still waits. */
const keptMs = 12_000;
const [answerMsMax, overdueMs, lateMs, awaitedMs] = [500, 1000, 2000, 600_000];

/** Measures how long each change takes from its acknowledgement until this gateway can serve it, in every phase. */
export class Arrivals {
  readonly feed: ChangeFeed;
  readonly #context: PartContext;
  readonly #parts: ArrivalsParts;
  readonly #changes = new Map<string, Change>();
  readonly #origins = new Map<number, string>();
  /** By rule, as of the last two ticks: up to when replication had found all of Consul's changes. */
  readonly #replicatedMs = new Map<string, readonly [earlier: number, later: number]>();
  /** Dual writes whose clients still wait for the group's servers. */
  #unanswered: { readonly told: ToldChange; readonly sourceMs: number; readonly isTxn: boolean }[] = [];
  #region = '';
  #consulIndex = Infinity;

  constructor(context: PartContext, parts: ArrivalsParts) {
    const { gateway, phases } = context;
    const { versions } = parts;
    this.#context = context;
    this.#parts = parts;
    this.feed = new ChangeFeed(gateway, {
      skippedMs: () => versions.skippedMs,
      onChange: (...told) => this.#expect(...told),
      onUntold: (many, latest) =>
        this.#untimed((latest && this.#ruleOf(latest.kind, latest.key)) ?? phases.rules[0], many),
    });
  }

  get changes(): readonly Change[] {
    return [...this.#changes.values()];
  }

  /** Called a few times a second. */
  tick(): void {
    const { gateway, phases, copier } = this.#context;
    const nowMs = gateway.clock.monoMs();
    this.#tell(({ atMs }) => nowMs - atMs > answerMsMax);
    if (!copier.isHere) return this.#replicatedMs.clear();
    for (const rule of phases.rules) {
      const lag = this.#parts.lagOf?.(rule.of, rule.prefix);
      // The initial copy has no such time. During a pause the last one stays.
      if (lag?.backfilled !== true || !Number.isFinite(lag.lagMs)) continue;
      const ms = nowMs - lag.lagMs;
      this.#replicatedMs.set(idOf(rule), [this.#replicatedMs.get(idOf(rule))?.[1] ?? ms, ms]);
    }
  }

  /** Tells a change that this gateway has logged. Of one that replication has found, only the lag bounds the time. */
  committed({ kind, key, ix, term, timeline, stamp, origin }: Row, isFromConsul: boolean, skipped = 0): void {
    const rule = this.#ruleOf(kind, key);
    const atMs = this.#context.gateway.clock.monoMs();
    const sinceMs = isFromConsul ? rule && this.#replicatedMs.get(idOf(rule))?.[0] : atMs;
    const gap = isFromConsul ? stamp - this.#consulIndex : 0;
    if (gap > 0 || gap === -Infinity) this.#consulIndex = stamp;
    if (sinceMs === undefined || !this.#isOwn(origin)) return;
    if (skipped > 0) return this.feed.skip(skipped);
    const service = kind === Kind.service || kind === Kind.check ? (ix ?? '') : '';
    // Replication that was late has seen only the last version of each entry. Consul's index bounds the others.
    const unseen = atMs - sinceMs > lateMs ? Math.max(0, gap - 1) : 0;
    this.feed.add({ kind, key, service, term, timeline, stamp, atMs, earlierMs: atMs - sinceMs, unseen });
  }

  /** Tells a dual write, unless it has changed nothing. It was made between Consul's response and that to its client. */
  acknowledged({ key, index, request, sourceMs, startedMs = sourceMs }: AcknowledgedWrite): void {
    const arrival = this.#parts.versions.ofIndex(key, index);
    if (arrival === undefined && this.#parts.versions.skippedMs >= startedMs) this.feed.skip(1);
    if (arrival === undefined || arrival.atMs < startedMs) return;
    const { modifyIndex: _, ...version } = arrival;
    const told = { kind: Kind.kv, key, service: '', ...version, earlierMs: 0, isAcknowledged: true };
    if (request === undefined || this.#ruleOf(Kind.kv, key)?.phase !== 'local-reads')
      this.feed.add({ ...told, atMs: sourceMs });
    else this.#unanswered.push({ told, sourceMs, isTxn: request.path === '/v1/txn' });
  }

  /** A write of this key, or else a transaction, has got its response. */
  answered(key: string | undefined): void {
    this.#tell((told, isTxn) => (key === undefined ? isTxn : told.key === key));
  }

  /** Asks all gateways for their changes, and counts those from before `beforeMs` that have arrived. */
  async update(beforeMs: number): Promise<void> {
    const { gateway } = this.#context;
    const { evidence, onArrival } = this.#parts;
    this.#region = gateway.gateways().find(({ nodeId }) => nodeId === gateway.nodeId)?.region ?? '';
    await this.feed.poll();
    for (const [id, change] of this.#changes) {
      const { latestMs } = change;
      change.arrived = this.#arrivalOf(change);
      const endMs = Math.max(latestMs, change.arrived?.[1] ?? latestMs + awaitedMs);
      if (endMs + keptMs < beforeMs && change.isCounted) this.#changes.delete(id);
      if (endMs > beforeMs || change.isCounted) continue;
      change.isCounted = true;
      const delay = this.#delayOf(change);
      const atMs = gateway.clock.fleetMs() - (gateway.clock.monoMs() - endMs);
      evidence.arrived(delay, atMs);
      if (change.told.unseen) evidence.arrived({ ...delay, lowMs: 0, many: change.told.unseen }, atMs);
      onArrival(delay.lowMs);
    }
  }

  /** The changes that are late and still missing. A report must not leave them out. */
  overdue(): readonly Delay[] {
    return this.changes
      .filter((change) => !change.isCounted && this.#arrivalOf(change) === undefined)
      .map((change) => this.#delayOf(change))
      .filter(({ lowMs }) => lowMs >= overdueMs);
  }

  #tell(isDue: (told: ToldChange, isTxn: boolean) => boolean): void {
    const atMs = this.#context.gateway.clock.monoMs();
    const due = Map.groupBy(this.#unanswered, ({ told, isTxn }) => isDue(told, isTxn));
    this.#unanswered = due.get(false) ?? [];
    for (const { told, sourceMs } of due.get(true) ?? [])
      this.feed.add({ ...told, atMs, earlierMs: atMs - sourceMs });
  }

  #arrivalOf({ told, earliestMs, arrived }: Change): Change['arrived'] {
    return arrived ?? this.#parts.versions.arrivalOf(told.kind as Kind, told.key, told, earliestMs);
  }

  #delayOf({ rule, from, earliestMs, latestMs, arrived }: Change): Delay {
    const [first, last] = arrived ?? [this.#context.gateway.clock.monoMs(), Infinity];
    return { at: rule, from, lowMs: first - latestMs, highMs: last - earliestMs, many: 1 };
  }

  #expect(
    told: ToldChange,
    earliestMs: number,
    latestMs: number,
    { nodeId, region }: GatewayMember,
  ): boolean {
    const id = `${told.kind} ${told.stamp} ${told.key}`;
    const [known, rule] = [this.#changes.get(id), this.#ruleOf(told.kind, told.key)];
    const from = nodeId === this.#context.gateway.nodeId ? 'own' : region === this.#region ? 'zone' : 'all';
    // The copier may tell a dual write too, with a less exact time.
    if (known !== undefined && (known.isCounted || !told.isAcknowledged)) return true;
    const hasRoom = this.#changes.size < changesMax;
    if (!hasRoom) this.#untimed(rule, 1);
    else if (rule !== undefined) this.#changes.set(id, { told, rule, from, earliestMs, latestMs });
    return hasRoom;
  }

  #untimed(at: PhaseRule | undefined, many: number): void {
    const { clock } = this.#context.gateway;
    const unknown = { from: 'all', lowMs: 0, highMs: Infinity, many } as const;
    if (at !== undefined) this.#parts.evidence.arrived({ at, ...unknown }, clock.fleetMs());
  }

  #ruleOf(kind: number, key: string): PhaseRule | undefined {
    return kind === Kind.kv ? this.#context.phases.ofKey(key) : this.#context.phases.catalog;
  }

  #isOwn(ref: number): boolean {
    const { gateway } = this.#context;
    if (ref !== 0 && !this.#origins.has(ref))
      for (const each of gateway.view.origins()) this.#origins.set(each.ref, each.id);
    const origin = this.#origins.get(ref);
    return (
      origin === gateway.ownHead().origin ||
      gateway.leaderships().some((each) => each.head().origin === origin)
    );
  }
}

function idOf({ of, term, prefix }: PhaseRule): string {
  return `${of} ${term} ${prefix}`;
}
