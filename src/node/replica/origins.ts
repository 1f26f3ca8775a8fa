import type { OriginId } from '../../crdt/log-entry.ts';
import { addRange, headOf, noSeqs, upTo, type SeqRange, type SeqRanges } from '../../crdt/seq-ranges.ts';
import { assert, must } from '../../kernel/assert.ts';
import type { Row, Store } from '../../state/store.ts';
import type { OriginLog } from '../../replication/log.ts';

/** What this replica knows of one log. Mutable, since there may be thousands and every entry changes one. */
export interface Origin {
  /** Its number in this database: `Row.origin`. */
  readonly ref: number;
  readonly id: OriginId;
  /** Node id of its writer. */
  readonly nodeId: string;
  seen: SeqRanges;
  /** See `OriginLog`. */
  collectedSeq: number;
  isStored: boolean;
  /** No stored register comes from this log: later writes of other logs have replaced all of its writes. See `findEmpty`. */
  isEmpty: boolean;
  /** Changed since it was last stored. */
  isChanged: boolean;
}

/** `collectedBelow` in the database. */
const collectedName = 'collected-below';

/**
 * All logs, their writers, and what was seen of each. Changes are stored once per transaction (`flush`), together with
 * the rows that they belong to. Of its own log the gateway has seen everything: the head follows from the rows, and is
 * stored only when a row that carries it is removed.
 */
export class Origins {
  readonly #store: Store;
  readonly #nodeId: string;
  readonly #byId = new Map<OriginId, Origin>();
  readonly #byRef = new Map<number, Origin>();
  readonly #changed = new Set<Origin>();
  /** Logs whose `collectedSeq` has risen since it was last stored. */
  readonly #marked = new Set<Origin>();
  #collectedBelow: number;
  #storedBelow: number;
  #own: Origin;
  #headSeq: number;
  #refMax = 0;
  /** Where `findEmpty` goes on. */
  #emptyCursor = 0;

  constructor(store: Store, own: OriginId, nodeId: string) {
    this.#store = store;
    this.#nodeId = nodeId;
    for (const row of store.origins()) {
      this.#add({
        ...row,
        nodeId: row.id === own ? nodeId : row.nodeId,
        collectedSeq: Number(store.getMeta(`collected-seq:${row.ref}`) ?? 0),
        isStored: true,
        isEmpty: false,
        isChanged: false,
      });
    }
    this.#own = this.#byId.get(own) ?? this.#addNew(own, nodeId);
    this.#headSeq = Math.max(store.headSeq(this.#own.ref), headOf(this.#own.seen));
    this.#collectedBelow = Number(store.getMeta(collectedName) ?? 0);
    this.#storedBelow = this.#collectedBelow;
  }

  /** See `ReplicatedLog.collectedBelow`. */
  get collectedBelow(): number {
    return this.#collectedBelow;
  }

  raiseCollectedBelow(stamp: number): void {
    this.#collectedBelow = Math.max(this.#collectedBelow, stamp);
  }

  markCollected(origin: Origin, seq: number): void {
    if (seq <= origin.collectedSeq) return;
    origin.collectedSeq = seq;
    this.#marked.add(origin);
    if (!origin.isStored) this.#change(origin);
  }

  /** To be called when a tombstone of a replicated kind is removed. */
  collected(tombstone: Row): void {
    const origin = this.ofRow(tombstone);
    if (origin !== undefined) this.markCollected(origin, tombstone.seq);
    this.raiseCollectedBelow(tombstone.modifyIndex + 1);
  }

  get own(): Origin {
    return this.#own;
  }

  get headSeq(): number {
    return this.#headSeq;
  }

  /** This gateway has logged this many entries. */
  advance(entries: number): void {
    this.#headSeq += entries;
  }

  /** Logs an entry without registers. No row carries its seq, so the head is stored with the log. */
  logEmptyEntry(): void {
    this.#headSeq += 1;
    this.#change(this.#own);
  }

  get(id: OriginId): Origin | undefined {
    return this.#byId.get(id);
  }

  /** The origin of a row; undefined for local rows. */
  ofRow({ origin }: { readonly origin: number }): Origin | undefined {
    return this.#byRef.get(origin);
  }

  seenOf(origin: Origin): SeqRanges {
    if (origin !== this.#own) return origin.seen;
    return this.#headSeq === 0 ? noSeqs : [{ from: 1, to: this.#headSeq }];
  }

  log(id: OriginId): OriginLog | undefined {
    const origin = this.#byId.get(id);
    return origin && this.#logOf(origin);
  }

  *logs(): Iterable<OriginLog> {
    for (const origin of this.#byId.values()) yield this.#logOf(origin);
  }

  #logOf(origin: Origin): OriginLog {
    const { id, nodeId, collectedSeq } = origin;
    return { origin: id, nodeId, seen: this.seenOf(origin), collectedSeq };
  }

  all(): readonly Origin[] {
    return [...this.#byId.values()];
  }

  /** All origins of one gateway, earlier ones included. */
  ofNode(nodeId: string): readonly Origin[] {
    return [...this.#byId.values()].filter((origin) => origin.nodeId === nodeId);
  }

  introduce(id: OriginId, nodeId: string): Origin {
    return this.#byId.get(id) ?? this.#addNew(id, nodeId);
  }

  markSeen(origin: Origin, range: SeqRange): void {
    origin.seen = addRange(origin.seen, range);
    this.#change(origin);
  }

  /**
   * To be called before a row is replaced or removed. It stores the head of the own log, which until now may follow only from
   * that row.
   */
  keepHead(ref: number): void {
    if (ref === this.#own.ref) this.#change(this.#own);
  }

  /** Forgets a log that no row names. Only `LogRemoval` knows when that is safe. */
  remove(id: OriginId): void {
    const origin = must(this.#byId.get(id));
    assert(origin !== this.#own, 'the own log stays');
    this.#byId.delete(id);
    this.#byRef.delete(origin.ref);
    this.#changed.delete(origin);
    this.#marked.delete(origin);
    this.#store.removeOrigin(origin.ref);
  }

  /** Looks which of the next `limit` logs are empty. */
  findEmpty(limit: number): void {
    const all = this.all();
    for (let i = 0; i < Math.min(limit, all.length); i++) {
      this.#emptyCursor = (this.#emptyCursor + 1) % all.length;
      const origin = all[this.#emptyCursor] as Origin;
      if (origin === this.#own || origin.isEmpty) continue;
      origin.isEmpty = isNone(this.#store.byDots(origin.ref, 1, Number.MAX_SAFE_INTEGER));
    }
  }

  /** To be called before a row of this origin is written. */
  persist(origin: Origin): void {
    origin.isEmpty = false;
    if (!origin.isStored) this.#write(origin);
  }

  /** Switches to a new origin, and returns the former one. The former log counts as seen only up to `sinceSeq`. */
  renewOwn(id: OriginId, sinceSeq: number): Origin {
    const before = this.#own;
    assert(!this.#byId.has(id), 'a new origin must be new');
    before.seen = upTo(this.seenOf(before), sinceSeq);
    this.#own = this.#addNew(id, this.#nodeId);
    this.#headSeq = 0;
    this.#change(before);
    this.persist(this.#own);
    this.#store.setMeta('origin', id);
    return before;
  }

  /** Stores what changed. To be called inside the transaction that wrote the rows. */
  flush(): void {
    if (this.#marked.size > 0 || this.#storedBelow !== this.#collectedBelow) this.#writeMarks();
    if (this.#changed.size === 0) return;
    for (const origin of this.#changed) this.#write(origin);
    this.#changed.clear();
  }

  #writeMarks(): void {
    for (const { ref, collectedSeq } of this.#marked)
      this.#store.setMeta(`collected-seq:${ref}`, String(collectedSeq));
    this.#marked.clear();
    this.#storedBelow = this.#collectedBelow;
    this.#store.setMeta(collectedName, String(this.#collectedBelow));
  }

  #write(origin: Origin): void {
    // Refs are assigned in ascending order, and the first own origin has ref 1. It must be stored before any other origin, or a
    // restart would assign its ref again.
    if (origin !== this.#own && !this.#own.isStored) this.#write(this.#own);
    this.#store.putOrigin({
      ref: origin.ref,
      id: origin.id,
      nodeId: origin.nodeId,
      seen: this.seenOf(origin),
    });
    origin.isStored = true;
    origin.isChanged = false;
  }

  #change(origin: Origin): void {
    if (origin.isChanged) return;
    origin.isChanged = true;
    this.#changed.add(origin);
  }

  #addNew(id: OriginId, nodeId: string): Origin {
    const flags = { isStored: false, isEmpty: false, isChanged: false };
    const origin = { ref: this.#refMax + 1, id, nodeId, seen: noSeqs, collectedSeq: 0, ...flags };
    this.#add(origin);
    return origin;
  }

  #add(origin: Origin): void {
    this.#byId.set(origin.id, origin);
    this.#byRef.set(origin.ref, origin);
    this.#refMax = Math.max(this.#refMax, origin.ref);
  }
}

function isNone(rows: Iterable<unknown>): boolean {
  for (const _ of rows) return false;
  return true;
}
