import { decode, encode } from '../../../src/kernel/codec.ts';
import { prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { SharedValue } from '../../calls/shared-value.ts';
import { otherLiveGateways } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';
import type { BypassFindings } from '../../calls/schemas.ts';

/** A write at Consul whose author is not known yet. */
export type OpenWrite = Readonly<BypassFindings['open'][number]>;

/**
 * A write that a client made at Consul itself, while writes were to go through the gateways. `index`: Consul's
 * ModifyIndex; of a deletion an index at which the key was gone. `atMs`: when replication brought it (wall clock).
 */
export type BypassWrite = Readonly<BypassFindings['found'][number]>;

const keyPrefix = 'bypass/';
/** Writes of each sort that are kept and told, and how long their keys may be together. The values are estimates. */
const keptMax = 500;
const keyCharactersMax = 200_000;

/**
 * The findings of all gateways. Every gateway stores them, so that a gate does not turn green when the finder fails or the copier
 * changes.
 */
export class FoundWrites {
  readonly #gateway: GatewayPort;
  readonly #recentMs: number;
  readonly #windowMs: number;
  readonly #shared: SharedValue<readonly BypassFindings[]>;
  /** Replication asks for the findings whenever it reads a part, so they are decoded once for each change. */
  #decoded: { readonly index: number; readonly all: readonly BypassFindings[] } | undefined;
  /** Old writes are forgotten once a second, since a busy writer's would otherwise expire between any two calls. */
  #sorted:
    | {
        readonly of: readonly BypassFindings[];
        readonly writes: readonly BypassWrite[];
        readonly second: number;
      }
    | undefined;

  /** `recentMs`: for how long every write is remembered. `windowMs`: for how long the last write of each key is. */
  constructor(gateway: GatewayPort, recentMs: number, windowMs: number) {
    this.#windowMs = windowMs;
    this.#gateway = gateway;
    this.#recentMs = recentMs;
    this.#shared = new SharedValue(gateway, {
      call: calls.bypassFound,
      read: () => this.#all(),
      merge: (theirs) => this.#take(theirs),
    });
  }

  /** From now on exchanges what was found with every gateway that comes, or comes back. */
  start(): void {
    this.#shared.start();
  }

  stop(): void {
    this.#shared.stop();
  }

  /** What any gateway has found in the last time, the oldest first. */
  found(): readonly BypassWrite[] {
    const [all, second] = [this.#all(), Math.floor(this.#gateway.clock.fleetMs() / 1000)];
    if (this.#sorted?.of === all && this.#sorted.second === second) return this.#sorted.writes;
    const byName = new Map(
      all.flatMap(({ found }) => this.#recent(found).map((each) => [nameOf(each), each] as const)),
    );
    const writes = [...byName.values()].toSorted((a, b) => a.atMs - b.atMs);
    this.#sorted = { of: all, writes, second };
    return writes;
  }

  /** The writes that were still unexplained when this gateway last stopped, or at a gateway that is now down. */
  open(): readonly OpenWrite[] {
    const alive = new Set(otherLiveGateways(this.#gateway).map(({ nodeId }) => nodeId));
    const sinceMs = this.#gateway.clock.fleetMs() - this.#recentMs;
    return this.#all()
      .filter(({ nodeId, revision }) => !alive.has(nodeId) && revision >= sinceMs)
      .flatMap((each) => each.open);
  }

  /**
   * Keeps what this gateway has found, and tells the others. `found`: since the last call. `open`: all that is still to be
   * explained.
   */
  async store(found: readonly BypassWrite[], open: readonly OpenWrite[]): Promise<void> {
    const { nodeId, clock } = this.#gateway;
    const stored = this.#all().find((each) => each.nodeId === nodeId);
    const now = {
      found: boundedByKey([...this.#recent(stored?.found ?? []), ...found]),
      open: bounded(open).map(({ key, index, deleted, freeAfterIndex }) => ({
        key,
        index,
        deleted,
        ...(freeAfterIndex !== undefined && { freeAfterIndex }),
      })),
    };
    const before = { found: stored?.found ?? [], open: stored?.open ?? [] };
    if (JSON.stringify(now) === JSON.stringify(before)) return;
    // The revision is a time, so it also tells how old the open writes are.
    const revision = Math.max(clock.fleetMs(), (stored?.revision ?? 0) + 1);
    await this.#take([{ nodeId, revision, ...now }]);
    void this.#shared.exchange();
  }

  #recent(found: readonly BypassWrite[]): readonly BypassWrite[] {
    const nowMs = this.#gateway.clock.fleetMs();
    const last = new Set(lastOfEachKey(found));
    return found.filter((each) => nowMs - each.atMs <= (last.has(each) ? this.#windowMs : this.#recentMs));
  }

  #all(): readonly BypassFindings[] {
    const { view } = this.#gateway;
    const index = view.tableIndex(Kind.sharedValue);
    if (this.#decoded?.index !== index) {
      const rows = [...view.live(Kind.sharedValue, keyPrefix, prefixEnd(keyPrefix))];
      this.#decoded = { index, all: rows.map(({ value }) => decode(value as Uint8Array) as BypassFindings) };
    }
    return this.#decoded.all;
  }

  async #take(told: readonly BypassFindings[]): Promise<void> {
    const stored = new Map(this.#all().map((each) => [each.nodeId, each.revision]));
    const puts = told
      .filter(({ nodeId, revision }) => revision > (stored.get(nodeId) ?? -1))
      .map((each) => ({ kind: Kind.sharedValue, key: keyPrefix + each.nodeId, value: encode(each) }));
    if (puts.length > 0) await this.#gateway.propose({ kind: 'local', puts, deletes: [], catalog: [] });
  }
}

/** The same write has the same name at every gateway. */
export function nameOf({ key, index }: Pick<OpenWrite, 'key' | 'index'>): string {
  return `${index} ${key}`;
}

export function lastOfEachKey(writes: readonly BypassWrite[]): readonly BypassWrite[] {
  const last = new Map(writes.map((write) => [write.key, write]));
  return writes.filter((write) => last.get(write.key) === write);
}

/** Repeated writes of a key go first, so that a busy writer does not push out a rare one. */
function boundedByKey(writes: readonly BypassWrite[]): readonly BypassWrite[] {
  const last = new Set(lastOfEachKey(writes));
  let excess = writes.length - keptMax;
  return bounded(writes.filter((write) => last.has(write) || excess-- <= 0));
}

/** The newest writes that can be told. */
function bounded<T extends OpenWrite>(writes: readonly T[]): readonly T[] {
  let characters = 0;
  return writes.slice(-keptMax).filter(({ key }) => (characters += key.length) <= keyCharactersMax);
}
