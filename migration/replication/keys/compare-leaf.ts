import { createHash } from 'node:crypto';
import { forEach, mapEach } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { MirrorRecord } from '../../../src/state/migration/mirror.ts';
import { digestKv } from '../../consul/rules/digest.ts';
import { uncopiedKey, type UncopiedKey } from '../../consul/rules/uncopied-keys.ts';
import {
  decideLeaf,
  decideProof,
  type AbsenceIgnored,
  type ForkEvidence,
  type LeafAnswer,
} from '../rules/leaf-decision.ts';
import type { Stored, Listed, SourceTermOf } from '../rules/stored.ts';
import type { PointRead, ReadMeta } from '../../consul/read/consul-reader.ts';
import { decodeEntry, encodeEntry, valueBytes, type EncodedEntry } from '../../consul/read/decode-kv.ts';
import { kvAbsence, kvRecord } from '../../consul/rules/kv-record.ts';

/** What one response about a leaf means. Nothing is written yet. */
export type LeafComparison =
  | { readonly kind: 'outdated' }
  | { readonly kind: 'fork'; readonly evidence: readonly ForkEvidence[] }
  | LeafDifference;

export interface LeafDifference {
  readonly kind: 'difference';
  readonly upserts: readonly Upsert[];
  readonly deletes: readonly { readonly key: string; readonly stamp: number }[];
  /** Keys that are missing at Consul without a proof that they are deleted. */
  readonly unproved: number;
  /** Keys that this replica has. */
  readonly live: number;
  /** Keys that Consul has. */
  readonly items: number;
  readonly bytes: number;
  /** Digest of the names. */
  readonly names: string;
  readonly kept: number;
  readonly skipped: readonly UncopiedKey[];
  readonly locks: readonly string[];
  readonly absenceIgnored: AbsenceIgnored | null;
}

export interface Upsert {
  readonly entry: EncodedEntry;
  /** The same bytes are here under an older version. */
  readonly same: boolean;
  readonly bytes: number;
}

export interface LeafComparisonInput {
  readonly timeline: number;
  /** The number of the request that was answered. */
  readonly askedAt: number;
  readonly meta: ReadMeta;
  readonly indexIsTable: boolean;
  /** Only the entries of keys that belong to the rule. */
  readonly entries: readonly EncodedEntry[];
  /** Only keys that belong to the rule. */
  readonly stored: ReadonlyMap<string, Stored>;
  /** `StoredCache.settled`. The comparison updates it. */
  readonly settled: Map<string, EncodedEntry>;
  /** Digest of the names, where they are those of the last response. */
  readonly names: string | undefined;
  readonly termOf: SourceTermOf;
  readonly proveEveryAbsence: boolean;
  /** Reads single keys. `askedAt`: the number of the request. */
  readonly prove: (
    keys: readonly string[],
  ) => Promise<{ readonly askedAt: number; readonly reads: readonly PointRead[] }>;
  /** Returns the stored entries again, after the proofs were read. */
  readonly storedNow: () => ReadonlyMap<string, Stored>;
}

/** Compares a response with what is stored, and reads the proofs that it needs. */
export async function compareLeaf(input: LeafComparisonInput): Promise<LeafComparison> {
  const { timeline, stored, meta, settled } = input;
  const { items, open } = undecided(input);
  // Digests take most of the time of a decision.
  await scheduler.run(
    'replicating keys',
    forEach(open, ({ key }) => items.get(key)?.digest),
  );
  const answer: LeafAnswer = {
    ...meta,
    timeline,
    askedAt: input.askedAt,
    indexIsTable: input.indexIsTable,
    items: [...items.values()],
  };
  const { termOf, proveEveryAbsence } = input;
  const decision = decideLeaf({ timeline, termOf, stored: open, answer, proveEveryAbsence });
  if (decision.kind !== 'plan') return decision;
  for (const [key, item] of items) {
    const known = stored.get(key);
    const isSame =
      known !== undefined &&
      !known.deleted &&
      known.stamp === item.stamp &&
      known.timeline === timeline &&
      known.term === termOf(key) &&
      known.digest === item.digest;
    if (isSame) settled.set(key, item.entry);
  }

  await scheduler.pause();
  const deletes = [...decision.tombstones];
  const changed = decision.upserts.map((key) => items.get(key) as ListedEntry);
  let unproved = 0;
  if (decision.proofs.length > 0) {
    const { askedAt, reads } = await input.prove(decision.proofs);
    const now = input.storedNow();
    for (const [at, key] of decision.proofs.entries()) {
      const read = reads[at];
      const known = now.get(key);
      if (known === undefined) continue;
      if (read === undefined || read.kind === 'denied') {
        unproved += 1;
        continue;
      }
      const item = read.entry === null ? null : new ListedEntry(encodeEntry(read.entry));
      const proof = decideProof(timeline, termOf(key), known, { ...read.meta, timeline, askedAt, item });
      if (proof.kind === 'fork') return { kind: 'fork', evidence: [proof.evidence] };
      if (proof.kind === 'tombstone') deletes.push({ key, stamp: proof.stamp });
      else if (proof.kind === 'upsert' && item !== null) changed.push(item);
      else if (proof.kind === 'unproved') unproved += 1;
    }
  }
  return {
    ...summaryOf(input, changed),
    deletes,
    unproved,
    kept: decision.kept.length,
    absenceIgnored: decision.absenceIgnored,
  };
}

/**
 * Returns the entries of the response that are not known to be equal, and the stored entries of all keys that are not known to be
 * equal. Each key is judged by itself, so the equal ones can be left out.
 */
function undecided({ entries, settled, stored }: LeafComparisonInput): {
  readonly items: ReadonlyMap<string, ListedEntry>;
  readonly open: readonly Stored[];
} {
  const items = new Map<string, ListedEntry>();
  let unchanged = 0;
  for (const entry of entries) {
    if (settled.get(entry.key) === entry) unchanged += 1;
    else items.set(entry.key, new ListedEntry(entry));
  }
  for (const key of items.keys()) settled.delete(key);
  if (unchanged < settled.size) {
    const names = new Set(entries.map(({ key }) => key));
    for (const key of settled.keys()) if (!names.has(key)) settled.delete(key);
  }
  const open: Stored[] = [];
  for (const [key, known] of stored) if (!settled.has(key)) open.push(known);
  return { items, open };
}

type Summary = Omit<LeafDifference, 'deletes' | 'unproved' | 'kept' | 'absenceIgnored'>;

function summaryOf(input: LeafComparisonInput, changed: readonly ListedEntry[]): Summary {
  const locks: string[] = [];
  let bytes = 0;
  for (const { key, text, session } of input.entries) {
    bytes += valueBytes(text);
    if (session !== '') locks.push(key);
  }
  const skipped: UncopiedKey[] = [];
  const upserts: Upsert[] = [];
  for (const { entry, digest } of changed.map((item) => ({ entry: item.entry, digest: () => item.digest }))) {
    const size = valueBytes(entry.text);
    const uncopied = uncopiedKey(entry.key, size);
    if (uncopied !== undefined) {
      skipped.push(uncopied);
      continue;
    }
    const known = input.stored.get(entry.key);
    const same = known !== undefined && !known.deleted && known.digest === digest();
    upserts.push({ entry, same, bytes: size });
  }
  let live = 0;
  for (const entry of input.stored.values()) if (!entry.deleted) live += 1;
  return {
    kind: 'difference',
    upserts,
    live,
    items: input.entries.length,
    bytes,
    skipped,
    locks,
    names: input.names ?? digestNames(input.entries.map(({ key }) => key)),
  };
}

/** `LeafDifference.names` for a list of names without values. */
export function digestNames(names: readonly string[]): string {
  return createHash('sha256').update(names.join('\0')).digest('base64').slice(0, 22);
}

/** An entry whose digest is computed when it is needed. */
class ListedEntry implements Listed {
  readonly entry: EncodedEntry;
  readonly key: string;
  readonly stamp: number;
  #digest: string | undefined;

  constructor(entry: EncodedEntry) {
    this.entry = entry;
    this.key = entry.key;
    this.stamp = entry.modifyIndex;
  }

  get digest(): string {
    return (this.#digest ??= digestKv(Buffer.from(this.entry.text, 'base64'), this.entry.flags));
  }
}

/**
 * The records that bring this replica up to the response. Keys come in the order of the list, so that no reader sees a key before
 * those ahead of it.
 */
export async function recordsOf(
  upserts: readonly Upsert[],
  deletes: readonly { readonly key: string; readonly stamp: number }[],
): Promise<readonly MirrorRecord[]> {
  const written = await scheduler.run(
    'replicating keys',
    mapEach(upserts, ({ entry }) => kvRecord(decodeEntry(entry))),
  );
  return [...written, ...deletes.map(({ key, stamp }) => kvAbsence(key, stamp))];
}
