import type { ReplicationLag } from '../../../ports/parts.ts';
import { Kind } from '../../../../src/state/kinds.ts';
import type { MigrationKind, PhaseRule } from '../../../../src/state/migration/phases.ts';
import type { Row } from '../../../../src/state/store.ts';
import { ChangeFeed, type ToldChange } from '../../../calls/change-feed.ts';
import type { AcknowledgedWrite, PartContext, RelayedChange } from '../../../ports/parts.ts';
import type { Delay, Evidence } from '../../evidence/evidence.ts';
import type { GatewayVersions } from './gateway-versions.ts';

/** A change on its way to this gateway. It was made between `earliestMs` and `latestMs`. Times are monotonic. */
export interface Change {
  readonly told: ToldChange;
  readonly rule: PhaseRule;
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
  readonly lagOf?: (of: MigrationKind, prefix: string) => ReplicationLag | undefined;
  readonly onArrival: (afterMs: number) => void;
}

const changesMax = 20_000;
/** A change is kept for the reads whose comparison still waits. */
const keptMs = 12_000;
/** A report lists a change as overdue if it has not arrived after this time. */
const overdueAfterMs = 1000;
/** Replication that took longer than this to find a change may have skipped versions of it. */
const lateReplicationMs = 2000;
/** A change that has not arrived after this time is counted without waiting further. */
const giveUpAfterMs = 600_000;

/** Measures how long each change takes from its acknowledgement until this gateway can serve it, in every phase. */
export class Arrivals {
  readonly feed: ChangeFeed;
  readonly #context: PartContext;
  readonly #parts: ArrivalsParts;
  readonly #changes = new Map<string, Change>();
  readonly #origins = new Map<number, string>();
  /** By rule, as of the last two ticks: up to when replication had found all of Consul's changes. */
  readonly #replicatedMs = new Map<string, readonly [earlier: number, later: number]>();
  #consulIndex = Infinity;

  constructor(context: PartContext, parts: ArrivalsParts) {
    const { gateway, phases } = context;
    const { versions } = parts;
    this.#context = context;
    this.#parts = parts;
    this.feed = new ChangeFeed(gateway, {
      skippedMs: () => versions.skippedMs,
      onChange: (told, earliestMs, latestMs) => this.#expect(told, earliestMs, latestMs),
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
    if (!copier.isThisGateway) return this.#replicatedMs.clear();
    for (const rule of phases.rules) {
      const lag = this.#parts.lagOf?.(rule.of, rule.prefix);
      // The initial copy has no such time. During a pause the last one stays.
      if (lag?.backfilled !== true || !Number.isFinite(lag.lagMs)) continue;
      const ms = nowMs - lag.lagMs;
      this.#replicatedMs.set(idOf(rule), [this.#replicatedMs.get(idOf(rule))?.[1] ?? ms, ms]);
    }
  }

  /** Tells a change that this gateway has logged. For a change that replication has found, only the lag bounds the time. */
  committed({ kind, key, ix, term, timeline, stamp, origin }: Row, isFromConsul: boolean, skipped = 0): void {
    const rule = this.#ruleOf(kind, key);
    const atMs = this.#context.gateway.clock.monoMs();
    const sinceMs = isFromConsul ? rule && this.#replicatedMs.get(idOf(rule))?.[0] : atMs;
    const gap = isFromConsul ? stamp - this.#consulIndex : 0;
    if (gap > 0 || gap === -Infinity) this.#consulIndex = stamp;
    if (sinceMs === undefined || !this.#isOwn(origin)) return;
    if (skipped > 0) return this.feed.skip(skipped);
    const service = serviceOf({ kind, ix });
    // Replication that was late has seen only the last version of each entry. Consul's index bounds the others.
    const unseen = atMs - sinceMs > lateReplicationMs ? Math.max(0, gap - 1) : 0;
    this.feed.add({ kind, key, service, term, timeline, stamp, atMs, earlierMs: atMs - sinceMs, unseen });
  }

  /** Tells a dual write, unless it has changed nothing. Its client was answered when Consul had responded. */
  acknowledged({ key, index, sourceMs, startedMs = sourceMs }: AcknowledgedWrite): void {
    const arrival = this.#parts.versions.ofIndex(key, index);
    if (arrival === undefined && this.#parts.versions.skippedMs >= startedMs) this.feed.skip(1);
    if (arrival === undefined || arrival.atMs < startedMs) return;
    const { modifyIndex: _, ...version } = arrival;
    this.feed.add({
      kind: Kind.kv,
      key,
      service: '',
      ...version,
      atMs: sourceMs,
      earlierMs: 0,
      isAcknowledged: true,
    });
  }

  /** Tells what a client's write has changed in the catalog: the entries that have arrived at this gateway since it began. */
  relayed({ entries, startedMs, sourceMs: atMs }: RelayedChange): void {
    for (const { kind, key } of entries) {
      const row = this.#context.gateway.view.get(kind, key);
      const arrival = row && this.#parts.versions.latestOf(row);
      if (row === undefined || arrival === undefined || arrival.atMs < startedMs) continue;
      const { term, timeline, stamp } = row;
      const service = serviceOf(row);
      this.feed.add({ kind, key, service, term, timeline, stamp, atMs, earlierMs: 0, isAcknowledged: true });
    }
  }

  /** Asks all gateways for their changes, and counts those from before `beforeMs` that have arrived. */
  async update(beforeMs: number): Promise<void> {
    const { gateway } = this.#context;
    const { evidence, onArrival } = this.#parts;
    await this.feed.poll();
    for (const [id, change] of this.#changes) {
      const { latestMs } = change;
      change.arrived = this.#arrivalOf(change);
      const endMs = Math.max(latestMs, change.arrived?.[1] ?? latestMs + giveUpAfterMs);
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
      .filter(({ lowMs }) => lowMs >= overdueAfterMs);
  }

  #arrivalOf({ told, earliestMs, arrived }: Change): Change['arrived'] {
    return arrived ?? this.#parts.versions.arrivalOf(told.kind as Kind, told.key, told, earliestMs);
  }

  #delayOf({ rule, earliestMs, latestMs, arrived }: Change): Delay {
    const [first, last] = arrived ?? [this.#context.gateway.clock.monoMs(), Infinity];
    return { at: rule, lowMs: first - latestMs, highMs: last - earliestMs, many: 1 };
  }

  #expect(told: ToldChange, earliestMs: number, latestMs: number): boolean {
    const id = `${told.kind} ${told.stamp} ${told.key}`;
    const [known, rule] = [this.#changes.get(id), this.#ruleOf(told.kind, told.key)];
    // The copier may tell a write through a gateway too, with a less exact time.
    if (known !== undefined && (known.isCounted || !told.isAcknowledged)) return true;
    const hasRoom = this.#changes.size < changesMax;
    if (!hasRoom) this.#untimed(rule, 1);
    else if (rule !== undefined) this.#changes.set(id, { told, rule, earliestMs, latestMs });
    return hasRoom;
  }

  #untimed(at: PhaseRule | undefined, many: number): void {
    const { clock } = this.#context.gateway;
    const unknown = { lowMs: 0, highMs: Infinity, many } as const;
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

function serviceOf({ kind, ix }: Pick<Row, 'kind' | 'ix'>): string {
  return kind === Kind.service || kind === Kind.check ? (ix ?? '') : '';
}

function idOf({ of, term, prefix }: PhaseRule): string {
  return `${of} ${term} ${prefix}`;
}
