import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import { digestCatalog, digestKv } from '../../../migration/consul/rules/digest.ts';
import { compareVersions } from '../../../src/crdt/version.ts';
import type { MirrorKind } from '../../../migration/consul/rules/canonical.ts';
import type {
  ApplyOutcome,
  TargetEntry,
  TargetPage,
  StoredQuery,
  MirrorBatch,
  MirrorRecord,
  MirrorState,
  MirrorTarget,
} from '../../../migration/once/target.ts';

type Register = TargetEntry & { readonly record: MirrorRecord | null };

/** A target in memory that decides as a gateway does. */
export class MemoryTarget implements MirrorTarget {
  readonly address = 'memory';
  readonly #gatewayNode: string;
  readonly #others: readonly string[];
  readonly #registers = new Map<MirrorKind, Map<string, Register>>();
  #timeline = 0;
  #cursors: Record<string, string> = {};
  #applies = 0;

  /** `others`: node names of the other gateways of its fleet. */
  constructor(gatewayNode = 'gateway', others: readonly string[] = []) {
    this.#gatewayNode = gatewayNode;
    this.#others = others;
  }

  /** How many batches were applied so far. */
  get applies(): number {
    return this.#applies;
  }

  readonly state = async (source: string): Promise<MirrorState> => ({
    source,
    timeline: this.#timeline,
    cursors: { ...this.#cursors },
    gatewayNode: this.#gatewayNode,
    gatewayNodes: [this.#gatewayNode, ...this.#others],
    datacenter: 'dc1',
    otherSources: [],
  });

  readonly stored = async (query: StoredQuery): Promise<TargetPage> => {
    const keys = [...this.#of(query.kind).keys()]
      .filter(
        (key) => key.startsWith(query.prefix) && (query.after === '' || compareUtf8(key, query.after) > 0),
      )
      .toSorted(compareUtf8);
    const entries: TargetEntry[] = [];
    for (const key of keys.slice(0, query.limit)) {
      const register = this.#of(query.kind).get(key);
      if (register !== undefined) entries.push(register);
    }
    return { entries, more: keys.length > query.limit };
  };

  readonly apply = async (batch: MirrorBatch): Promise<ApplyOutcome> => {
    this.#applies += 1;
    const counts = { applied: 0, unchanged: 0, older: 0 };
    const conflicts: { kind: string; key: string; heldTerm: number }[] = [];
    for (const record of batch.records) {
      const stored = this.#of(record.kind).get(record.key);
      const next = registerOf(record, batch.timeline);
      if (stored !== undefined && stored.term > 0) {
        conflicts.push({ kind: record.kind, key: record.key, heldTerm: stored.term });
      } else if (stored !== undefined && compareVersions(next, stored) <= 0) {
        counts.older += 1;
      } else {
        const same = stored !== undefined && stored.deleted === next.deleted && stored.digest === next.digest;
        this.#of(record.kind).set(record.key, next);
        counts[same ? 'unchanged' : 'applied'] += 1;
      }
    }
    this.#timeline = Math.max(this.#timeline, batch.timeline);
    this.#cursors = { ...this.#cursors, ...batch.cursors };
    return { ...counts, refused: [], conflicts };
  };

  /** The last record of an entry. Undefined: there is none, or it is deleted. */
  live(kind: MirrorKind, key: string): MirrorRecord | undefined {
    const register = this.#of(kind).get(key);
    return register === undefined || register.deleted ? undefined : (register.record ?? undefined);
  }

  liveKeys(kind: MirrorKind): readonly string[] {
    return [...this.#of(kind).values()]
      .filter((register) => !register.deleted)
      .map((register) => register.key)
      .toSorted(compareUtf8);
  }

  version(kind: MirrorKind, key: string): TargetEntry | undefined {
    return this.#of(kind).get(key);
  }

  /** Puts an entry there as if the target's clients (a higher term) or an earlier copy had written it. */
  plant(kind: MirrorKind, entry: TargetEntry): void {
    this.#of(kind).set(entry.key, { ...entry, record: null });
  }

  #of(kind: MirrorKind): Map<string, Register> {
    let registers = this.#registers.get(kind);
    if (registers === undefined) this.#registers.set(kind, (registers = new Map()));
    return registers;
  }
}

function registerOf(record: MirrorRecord, timeline: number): Register {
  const version = { key: record.key, term: 0, timeline, stamp: record.stamp, record };
  if ('deleted' in record) return { ...version, deleted: true, digest: '' };
  const digest =
    record.kind === 'kv' ? digestKv(record.value, record.flags) : digestCatalog(record.kind, record.value);
  return { ...version, deleted: false, digest };
}
