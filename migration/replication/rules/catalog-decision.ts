import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import type { ForkEvidence, Tombstone } from './leaf-decision.ts';
import type { ReadMeta } from '../../consul/read/consul-reader.ts';
import type { Stored, Listed } from './stored.ts';

/**
 * What one reading of the catalog means. Consul keeps no tombstones of the catalog, and no single read proves an absence. So two
 * readings must agree before anything is deleted, or Consul's history counts as replaced. A lower index with the same bytes
 * contradicts nothing: before Consul 1.9 each server gave entries new indexes when it started from a snapshot.
 */
export type CatalogDifference = {
  readonly upserts: readonly string[];
  readonly unchanged: readonly string[];
  /** Written by the target's clients. */
  readonly kept: readonly string[];
  /** Keys that are stored and not deleted, but are missing from the reading. */
  readonly absent: readonly string[];
  /** Contradicted: the reading has another content, under an index that is not higher. */
  readonly suspects: readonly string[];
};

export function* byKey<T extends { readonly key: string }>(
  entries: readonly T[],
): Steps<ReadonlyMap<string, T>> {
  const found = new Map<string, T>();
  yield* forEach(entries, (entry) => found.set(entry.key, entry));
  return found;
}

/** `term`: what `SourceTermOf` says of the catalog. */
export function* compareCatalog(
  timeline: number,
  term: number,
  stored: readonly Stored[],
  items: readonly Listed[],
): Steps<CatalogDifference> {
  const storedByKey = yield* byKey(stored);
  const listed = yield* byKey(items);
  const upserts: string[] = [];
  const unchanged: string[] = [];
  const kept: string[] = [];
  const suspects: string[] = [];
  const absent: string[] = [];
  yield* forEach(items, (item) => {
    const known = storedByKey.get(item.key);
    if (known === undefined || known.term < term) upserts.push(item.key);
    else if (known.term > term) kept.push(item.key);
    else if (known.timeline < timeline) upserts.push(item.key);
    else if (item.stamp > known.stamp) upserts.push(item.key);
    else if (!known.deleted && item.digest === known.digest) unchanged.push(item.key);
    else suspects.push(item.key);
  });
  yield* forEach(stored, (entry) => {
    if (entry.term <= term && !entry.deleted && !listed.has(entry.key)) absent.push(entry.key);
  });
  return { upserts, unchanged, kept, absent, suspects };
}

export type CatalogDecision =
  | {
      readonly kind: 'plan';
      readonly difference: CatalogDifference;
      readonly tombstones: readonly Tombstone[];
    }
  | { readonly kind: 'fork'; readonly evidence: readonly ForkEvidence[] };

/** The second of two readings. */
export type SecondReading = {
  readonly items: readonly Listed[];
  /** The index at which missing entries are absent. Null: they are not judged. */
  readonly index: number | null;
  /** Missing entries that Consul may only hide from the token. They are not judged. If omitted: none. */
  readonly hidden?: ReadonlySet<string>;
};

/**
 * Decides by two consistent readings. The second reading determines what is written. An entry that both lack is deleted, at the
 * index of the second. A contradiction counts only if both readings have it.
 */
export function* agreeOnCatalog(
  timeline: number,
  term: number,
  stored: readonly Stored[],
  first: CatalogDifference,
  second: SecondReading,
): Steps<CatalogDecision> {
  const difference = yield* compareCatalog(timeline, term, stored, second.items);
  const storedByKey = yield* byKey(stored);
  const listed = yield* byKey(second.items);
  const evidence: ForkEvidence[] = [];
  const firstSuspects = new Set(first.suspects);
  for (const key of difference.suspects) {
    const known = storedByKey.get(key);
    if (known === undefined || !firstSuspects.has(key)) continue;
    const sourceIndex = listed.get(key)?.stamp ?? 0;
    const lower = sourceIndex < known.stamp;
    const equal = known.deleted ? 'same-index-was-deleted' : 'same-index-other-bytes';
    evidence.push({ key, heldStamp: known.stamp, sourceIndex, why: lower ? 'lower-index' : equal });
  }
  const tombstones: Tombstone[] = [];
  const firstAbsent = new Set(first.absent);
  for (const key of difference.absent) {
    const known = storedByKey.get(key);
    if (known === undefined || !firstAbsent.has(key)) continue;
    if (second.index === null || second.hidden?.has(key) === true) continue;
    if (known.term === term && known.timeline === timeline && second.index < known.stamp) {
      evidence.push({
        key,
        heldStamp: known.stamp,
        sourceIndex: second.index,
        why: 'absent-under-lower-index',
      });
    } else {
      tombstones.push({ key, stamp: second.index });
    }
  }
  return evidence.length > 0 ? { kind: 'fork', evidence } : { kind: 'plan', difference, tombstones };
}

/** What has to be known of Consul to judge its catalog. */
export type CatalogSource = {
  readonly aclsEnabled: boolean;
  readonly tokenGiven: boolean;
  /** Of Consul: `1.12.3`. */
  readonly version: string;
};

/** The index at which entries that a response lacks are absent or hidden. Null: the response says that it does not show all. */
export function absenceIndex({ index, knownLeader, filtered }: ReadMeta): number | null {
  return knownLeader && !filtered ? index : null;
}

/**
 * Whether Consul may leave out what the token may not read, and not say so. With ACLs on, Consul before 1.12 does, and every
 * version does for a request without a token.
 */
export function hidesSilently({ aclsEnabled, tokenGiven, version }: CatalogSource): boolean {
  return aclsEnabled && !(tokenGiven && isAtLeast(version, 1, 12));
}

function isAtLeast(version: string, major: number, minor: number): boolean {
  const parts = /^(\d+)\.(\d+)/.exec(version);
  if (parts === null) return false;
  const [found, detail] = [Number(parts[1]), Number(parts[2])];
  return found > major || (found === major && detail >= minor);
}
