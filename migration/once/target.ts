import type { JsonObject } from '../../compat/wire/go-json.ts';
import type { CatalogKind, MirrorKind } from '../consul/rules/canonical.ts';

/**
 * The gateway that is copied to. `apply` may be repeated after any failure, since the greatest version wins.
 *
 * The key of a node is its name, that of a service `<node>/<service id>`, that of a check `<node>/<check id>`. A node's name has
 * no slash.
 */
export interface MirrorTarget {
  readonly address: string;
  readonly state: (source: string) => Promise<MirrorState>;
  readonly stored: (query: StoredQuery) => Promise<TargetPage>;
  readonly apply: (batch: MirrorBatch) => Promise<ApplyOutcome>;
}

export type MirrorState = {
  readonly source: string;
  /** 0: nothing was copied from this Consul cluster yet. */
  readonly timeline: number;
  readonly cursors: Readonly<Record<string, string>>;
  /** The node of the gateway that responds. A copy does not write what is on it. */
  readonly gatewayNode: string;
  /** The nodes of all gateways of the fleet, that one among them. */
  readonly gatewayNodes: readonly string[];
  readonly datacenter: string;
  /** Other Consul clusters that were copied to this target. */
  readonly otherSources: readonly string[];
};

export type StoredQuery = {
  readonly source: string;
  readonly kind: MirrorKind;
  readonly prefix: string;
  /** The last key of the page before. Empty for the first page. */
  readonly after: string;
  readonly limit: number;
};

export type TargetEntry = {
  readonly key: string;
  readonly term: number;
  readonly timeline: number;
  readonly stamp: number;
  readonly deleted: boolean;
  readonly digest: string;
};

/** A page in bytewise order of keys, tombstones included. */
export type TargetPage = { readonly entries: readonly TargetEntry[]; readonly more: boolean };

export type MirrorRecord =
  | {
      readonly kind: 'kv';
      readonly key: string;
      readonly stamp: number;
      readonly created: number;
      readonly value: Uint8Array;
      readonly flags: bigint;
    }
  | {
      readonly kind: CatalogKind;
      readonly key: string;
      readonly stamp: number;
      readonly created: number;
      readonly value: JsonObject;
    }
  | { readonly kind: MirrorKind; readonly key: string; readonly stamp: number; readonly deleted: true };

export type MirrorBatch = {
  readonly source: string;
  readonly timeline: number;
  /** At most `recordsPerBatchMax`, in a body of at most `batchBytesMax`. Committed in one transaction with the cursors. */
  readonly records: readonly MirrorRecord[];
  readonly cursors: Readonly<Record<string, string>>;
};

export const recordsPerBatchMax = 1024;
export const batchBytesMax = 8 * 1024 * 1024;

export type ApplyOutcome = {
  readonly applied: number;
  /** The same value was there already. */
  readonly unchanged: number;
  /** The target had this version or a greater one. */
  readonly older: number;
  readonly refused: readonly { readonly kind: string; readonly key: string; readonly why: string }[];
  /** Written at the target by its clients, and kept. */
  readonly conflicts: readonly { readonly kind: string; readonly key: string; readonly heldTerm: number }[];
};

export const heldPageLimit = 1000;

/** All entries of a kind that the target has below a prefix, tombstones included. */
export async function* storedUnder(
  target: MirrorTarget,
  query: { readonly source: string; readonly kind: MirrorKind; readonly prefix: string },
): AsyncGenerator<TargetEntry, void, undefined> {
  let after = '';
  for (;;) {
    const page = await target.stored({ ...query, after, limit: heldPageLimit });
    yield* page.entries;
    const last = page.entries.at(-1);
    if (!page.more || last === undefined) return;
    after = last.key;
  }
}
