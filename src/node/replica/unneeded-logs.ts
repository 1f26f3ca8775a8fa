import type { OriginId } from '../../crdt/log-entry.ts';
import { coversRanges, headOf, parseRanges, rangesText, type SeqRanges } from '../../crdt/seq-ranges.ts';
import type { Instant } from '../../kernel/instant.ts';
import { Kind } from '../../state/kinds.ts';
import { decodeValue, encodeValue, type Fence } from '../../state/values.ts';
import { readGrants, type Zones } from '../../state/zones/zones.ts';
import type { ReplicaCore } from './replica-core.ts';

/** The logs that the fleet is going to remove, or has just removed. */
export interface Removal {
  /** The stamp of its announcement. */
  readonly id: number;
  /** The id of the removal before it; 0 for the first one. */
  readonly after: number;
  /** With what the announcing gateway had seen of each. */
  readonly logs: ReadonlyMap<OriginId, SeqRanges>;
}

type RemovalValue = Omit<Removal, 'logs'> & { readonly logs: readonly Fence[] };

const key = 'latest';
/** Keeps the register below 512 KiB. Further logs wait for the next removal. */
const logsPerRemovalMax = 8000;

/** Which logs a replica does not need, and the register that lists them for the fleet. `LogRemoval` says when they go. */
export class UnneededLogs {
  readonly #core: ReplicaCore;
  #decoded: { readonly index: number; readonly removal: Removal } | undefined;
  #granted: { readonly zones: Zones; readonly origins: ReadonlySet<OriginId> } | undefined;

  constructor(core: ReplicaCore) {
    this.#core = core;
  }

  get announced(): Removal | undefined {
    const { store } = this.#core;
    const index = store.tableIndex(Kind.logRemoval);
    if (this.#decoded?.index === index) return this.#decoded.removal;
    const bytes = store.get(Kind.logRemoval, key)?.value;
    if (!bytes) return undefined;
    const value = decodeValue<RemovalValue>(bytes);
    const logs = new Map(value.logs.map(({ origin, seen }) => [origin, parseRanges(seen)]));
    this.#decoded = { index, removal: { ...value, logs } };
    return this.#decoded.removal;
  }

  /** Announces the removal of all unneeded logs except those `inUse`. If there are none, it deletes the last list. */
  announce(after: number, inUse: ReadonlySet<OriginId>, now: Instant): void {
    const core = this.#core;
    const logs = core.origins
      .all()
      .filter(({ id, isEmpty }) => isEmpty && !inUse.has(id) && this.isUnneeded(id))
      .slice(0, logsPerRemovalMax)
      .map(({ id, seen }) => ({ origin: id, seen: rangesText(seen) }));
    const scope = core.scope(now);
    const value: RemovalValue = { id: Math.max(after + 1, now.wallUs), after, logs };
    if (logs.length === 0) scope.delete(Kind.logRemoval, key);
    else scope.put(Kind.logRemoval, key, encodeValue(value));
    core.finish(scope);
  }

  /** Whether all listed entries were seen here and no record of them is left. This replica then never sends one again. */
  isRidOf({ logs }: Removal): boolean {
    return [...logs].every(
      ([id, seen]) =>
        coversRanges(this.#core.origins.log(id)?.seen ?? [], seen) && !this.#hasRecords(id, headOf(seen)),
    );
  }

  /** Whether no row, conflict, quarantined record or grant names a log. */
  isUnneeded(id: OriginId): boolean {
    return !this.#namedByGrants().has(id) && !this.#hasRecords(id, Number.MAX_SAFE_INTEGER);
  }

  remove(id: OriginId): void {
    this.#core.origins.remove(id);
  }

  #hasRecords(id: OriginId, toSeq: number): boolean {
    const { origins, store, hasSetAside } = this.#core;
    const origin = origins.get(id);
    if (origin === undefined) return false;
    if (!origin.isEmpty) for (const _ of store.byDots(origin.ref, 1, toSeq)) return true;
    const tables = hasSetAside ? (['conflicts', 'quarantine'] as const) : [];
    return tables.some((table) => store.setAsideByDots(table, id, 1, toSeq).length > 0);
  }

  #namedByGrants(): ReadonlySet<OriginId> {
    const { zones, store } = this.#core;
    if (this.#granted?.zones !== zones) {
      const named = readGrants(store).flatMap(({ fences = [], by }) => [...fences, ...(by ? [by] : [])]);
      this.#granted = { zones, origins: new Set(named.map(({ origin }) => origin)) };
    }
    return this.#granted.origins;
  }
}
