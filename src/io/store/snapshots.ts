import { Kind } from '../../state/kinds.ts';
import type { KeyRange, Row } from '../../state/store.ts';
import { Projections } from './projections.ts';
import { StoreSnapshot, type PresentRows } from './snapshot.ts';

/** Memory of a before-image without its key and value, and of an empty snapshot, in bytes. The value is an estimate. */
const overheadBytes = 300;

/** What all retained snapshots together may take, in bytes. Guess: a read at the oldest one goes through all of it. */
const retainedBytesMax = 8 * 1024 * 1024;

const allKeys: KeyRange = { kind: Kind.kv, from: '', to: undefined };

/**
 * The snapshots of one store. The store reports each write before it happens, and every open snapshot keeps the old row.
 *
 * A list that a client reads in several requests (`?limit&at=`) has no open snapshot between them. Its state is *retained*.
 * Retained snapshots form a chain in which only the newest hears of writes, so a write costs the same however many there are.
 */
export class Snapshots {
  /** Set while a commit is not on disk yet: the state before it, which is the state that readers see. */
  flushed: StoreSnapshot | undefined;
  readonly #present: PresentRows;
  readonly #projections = new Projections();
  readonly #open = new Set<StoreSnapshot>();
  /** The oldest first. */
  readonly #retained: { readonly snapshot: StoreSnapshot; bytes: number }[] = [];
  #retainedBytes = 0;

  constructor(present: PresentRows) {
    this.#present = present;
  }

  get areOpen(): boolean {
    return this.#open.size > 0;
  }

  /** See `ReadView.snapshot`. */
  take(scope?: KeyRange): StoreSnapshot {
    return this.#opened(scope, this.flushed === undefined ? [] : [this.flushed]);
  }

  /** See `ReadView.snapshotAt`. */
  takeAt(index: number, from: string, to: string | undefined): StoreSnapshot | undefined {
    this.#retainIfPresent(index);
    const at = this.#retained.findIndex(({ snapshot }) => snapshot.tableIndex(Kind.kv) === index);
    if (at < 0) return undefined;
    const chain = this.#retained.slice(at).map(({ snapshot }) => snapshot);
    return this.#opened({ kind: Kind.kv, from, to }, chain);
  }

  /** Call it before each write of a row, which `read` returns. */
  beforeWrite(kind: Kind, key: string, read: () => Row | undefined): void {
    this.#projections.written(kind, key);
    for (const snapshot of this.#open) snapshot.keep(kind, key, read);
    if (this.#retained.at(-1)?.snapshot.keep(kind, key, read) === true) this.#charge(bytesOf(key, read()));
  }

  #opened(scope: KeyRange | undefined, earlier: readonly StoreSnapshot[]): StoreSnapshot {
    const snapshot = this.#created(scope, earlier);
    this.#open.add(snapshot);
    return snapshot;
  }

  /** `earlier`: the chain from the wanted state to the present one. */
  #created(scope: KeyRange | undefined, earlier: readonly StoreSnapshot[]): StoreSnapshot {
    const tableIndexes = earlier[0]?.tableIndexes ?? this.#present.tableIndexes.slice();
    const snapshot: StoreSnapshot = new StoreSnapshot(
      this.#present,
      this.#projections,
      tableIndexes,
      scope,
      () => this.#open.delete(snapshot),
    );
    for (const link of earlier) snapshot.rewindTo(link);
    return snapshot;
  }

  #retainIfPresent(index: number): void {
    const { flushed } = this;
    const present = (flushed ?? this.#present).tableIndexes[Kind.kv] ?? 0;
    if (index !== present || this.#retained.at(-1)?.snapshot.tableIndex(Kind.kv) === index) return;
    this.#retained.push({
      snapshot: this.#created(allKeys, flushed === undefined ? [] : [flushed]),
      bytes: 0,
    });
    const images = flushed?.writtenKeys(Kind.kv).map((key) => bytesOf(key, flushed.get(Kind.kv, key))) ?? [];
    this.#charge(images.reduce((sum, bytes) => sum + bytes, overheadBytes));
  }

  /** Adds to the memory of the newest retained snapshot, and drops the oldest ones where there is no room. */
  #charge(bytes: number): void {
    const newest = this.#retained.at(-1);
    if (newest !== undefined) newest.bytes += bytes;
    this.#retainedBytes += bytes;
    while (this.#retainedBytes > retainedBytesMax) this.#retainedBytes -= this.#retained.shift()?.bytes ?? 0;
  }
}

function bytesOf(key: string, row: Row | undefined): number {
  return overheadBytes + key.length + (row?.value?.length ?? 0);
}
