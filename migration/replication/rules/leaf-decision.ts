import { compareVersions } from '../../../src/crdt/version.ts';
import type { AnswerTrust, Stored, Listed, SourceTermOf } from './stored.ts';

/**
 * What a response of Consul means for the target's entries. A key in the response is written if its version is greater. A stored
 * key that the response lacks becomes
 *
 * - a tombstone, if the response's index proves that the response is not older than the stored key;
 * - a key to read singly, if that index is lower: either Consul forgot a tombstone, or the response is older than the key;
 * - a fork, if Consul contradicts an earlier response: its history was replaced.
 *
 * A randomised model of Consul's indexes runs these functions (test/migration/replication/rules).
 */
export type LeafAnswer = AnswerTrust & {
  /**
   * True when `index` is the index of all keys, not the prefix's own. A key that is missing under a lower index than its own
   * then proves a fork without another read.
   */
  readonly indexIsTable: boolean;
  readonly items: readonly Listed[];
};

/** How Consul contradicts what it said before about a key. */
export type ForkEvidence = {
  readonly key: string;
  readonly heldStamp: number;
  /** The key's index now, or the index of all keys under which it is missing. */
  readonly sourceIndex: number;
  readonly why:
    | 'lower-index'
    | 'same-index-other-bytes'
    | 'same-index-was-deleted'
    | 'absent-under-lower-index';
};

export type Tombstone = { readonly key: string; readonly stamp: number };

export type LeafPlan = {
  readonly kind: 'plan';
  /** Keys of the response whose version is greater than the stored one. */
  readonly upserts: readonly string[];
  readonly tombstones: readonly Tombstone[];
  /** Missing keys that must be read by themselves before anything is decided about them. */
  readonly proofs: readonly string[];
  readonly unchanged: readonly string[];
  /** Keys that the target's clients wrote. */
  readonly kept: readonly string[];
  /** Why missing keys were not judged. Null: they were. */
  readonly absenceIgnored: AbsenceIgnored | null;
};

export type AbsenceIgnored = 'no-index' | 'no-leader' | 'filtered-by-acl';

export type LeafDecision =
  | LeafPlan
  /** The response was asked for in an earlier timeline, and says nothing about this one. */
  | { readonly kind: 'outdated' }
  | { readonly kind: 'fork'; readonly evidence: readonly ForkEvidence[] };

export type LeafInput = {
  readonly timeline: number;
  readonly termOf: SourceTermOf;
  /** All that is stored of the leaf's keys, tombstones included. */
  readonly stored: readonly Stored[];
  readonly answer: LeafAnswer;
  /** For a Consul with ACLs, whose older versions leave keys out of lists without saying so. */
  readonly proveEveryAbsence: boolean;
};

/** Why a response says nothing about a key that it lacks. Null: the key may be judged. */
export function absenceIgnored(trust: AnswerTrust): AbsenceIgnored | null {
  if (trust.index === null) return 'no-index';
  if (!trust.knownLeader) return 'no-leader';
  if (trust.filtered) return 'filtered-by-acl';
  return null;
}

export function decideLeaf(input: LeafInput): LeafDecision {
  const { timeline, answer } = input;
  if (answer.timeline !== timeline) return { kind: 'outdated' };

  const storedByKey = new Map(input.stored.map((stored) => [stored.key, stored]));
  const listed = new Set<string>();
  const evidence: ForkEvidence[] = [];
  const upserts: string[] = [];
  const unchanged: string[] = [];
  const kept: string[] = [];

  for (const item of answer.items) {
    listed.add(item.key);
    const stored = storedByKey.get(item.key);
    const term = input.termOf(item.key);
    const contradiction = stored === undefined ? null : contradictionOf(stored, item, term, timeline, answer);
    if (contradiction !== null) evidence.push(contradiction);
    else if (stored === undefined || isNewer(item.stamp, stored, term, timeline)) upserts.push(item.key);
    else if (stored.term > term) kept.push(item.key);
    else unchanged.push(item.key);
  }

  const tombstones: Tombstone[] = [];
  const proofs: string[] = [];
  const ignored = absenceIgnored(answer);
  const index = answer.index;
  for (const stored of input.stored) {
    if (ignored !== null || index === null) break;
    const term = input.termOf(stored.key);
    if (stored.term > term || listed.has(stored.key)) continue;
    const isComparable = stored.term === term && stored.timeline === timeline;
    const mayContradict = isComparable && stored.storedAt < answer.askedAt;
    if (answer.indexIsTable && mayContradict && index < stored.stamp) {
      evidence.push({
        key: stored.key,
        heldStamp: stored.stamp,
        sourceIndex: index,
        why: 'absent-under-lower-index',
      });
    } else if (stored.deleted) {
      continue;
    } else if (input.proveEveryAbsence || (isComparable && stored.stamp > index)) {
      proofs.push(stored.key);
    } else {
      tombstones.push({ key: stored.key, stamp: index });
    }
  }

  if (evidence.length > 0) return { kind: 'fork', evidence };
  return { kind: 'plan', upserts, tombstones, proofs, unchanged, kept, absenceIgnored: ignored };
}

/** The response to a consistent read of one key. */
export type PointAnswer = AnswerTrust & {
  /** Null: there is no such key, and `index` is the index of all keys. */
  readonly item: Listed | null;
};

export type ProofDecision =
  | { readonly kind: 'upsert' }
  | { readonly kind: 'tombstone'; readonly stamp: number }
  | { readonly kind: 'unchanged' }
  | { readonly kind: 'kept' }
  | { readonly kind: 'outdated' }
  /** The response proves nothing: it has no index or leader, or what is stored changed meanwhile. Ask again later. */
  | { readonly kind: 'unproved' }
  | { readonly kind: 'fork'; readonly evidence: ForkEvidence };

/** Decides about one key by a read of its own. `term`: what `SourceTermOf` says of it. */
export function decideProof(
  timeline: number,
  term: number,
  stored: Stored,
  answer: PointAnswer,
): ProofDecision {
  if (answer.timeline !== timeline) return { kind: 'outdated' };
  if (stored.term > term) return { kind: 'kept' };
  if (answer.item !== null) {
    const evidence = contradictionOf(stored, answer.item, term, timeline, answer);
    if (evidence !== null) return { kind: 'fork', evidence };
    return isNewer(answer.item.stamp, stored, term, timeline) ? { kind: 'upsert' } : { kind: 'unchanged' };
  }
  if (absenceIgnored(answer) !== null || answer.index === null) return { kind: 'unproved' };
  if (stored.term < term || stored.timeline < timeline || answer.index >= stored.stamp) {
    return stored.deleted ? { kind: 'unchanged' } : { kind: 'tombstone', stamp: answer.index };
  }
  if (stored.storedAt >= answer.askedAt) return { kind: 'unproved' };
  const evidence: ForkEvidence = {
    key: stored.key,
    heldStamp: stored.stamp,
    sourceIndex: answer.index,
    why: 'absent-under-lower-index',
  };
  return { kind: 'fork', evidence };
}

function isNewer(stamp: number, stored: Stored, term: number, timeline: number): boolean {
  return compareVersions({ term, timeline, stamp }, stored) > 0;
}

/**
 * Finds a contradiction: Consul's index of a key must be at least the stored one, and the same index must mean the same bytes.
 * This applies only to entries that were stored in this timeline, before the request was sent.
 */
function contradictionOf(
  stored: Stored,
  item: Listed,
  term: number,
  timeline: number,
  trust: AnswerTrust,
): ForkEvidence | null {
  if (stored.term !== term || stored.timeline !== timeline || stored.storedAt >= trust.askedAt) return null;
  if (trust.index === null || !trust.knownLeader) return null;
  if (item.stamp > stored.stamp) return null;
  const found = { key: item.key, heldStamp: stored.stamp, sourceIndex: item.stamp };
  if (item.stamp < stored.stamp) return { ...found, why: 'lower-index' };
  if (stored.deleted) return { ...found, why: 'same-index-was-deleted' };
  return stored.digest === item.digest ? null : { ...found, why: 'same-index-other-bytes' };
}
