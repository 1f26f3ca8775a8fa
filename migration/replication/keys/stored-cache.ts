import { rowDigest } from '../../../compat/routes/grapevine/mirror-digest.ts';
import { atOnce, forEach, type Steps } from '../../../src/kernel/steps.ts';
import { prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { rowsInPages } from '../../../src/state/scan-rows.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import { mirrorDigest } from '../../consul/rules/digest.ts';
import type { Stored } from '../rules/stored.ts';
import type { EncodedEntry } from '../../consul/read/decode-kv.ts';

/**
 * Numbers the requests to Consul. An entry that was stored while a request was under way cannot contradict the response. The
 * numbers tell such an entry from an older one.
 */
export class RequestCounter {
  #last = 0;

  get last(): number {
    return this.#last;
  }

  next(): number {
    this.#last += 1;
    return this.#last;
  }
}

/** What this replica has of a leaf's keys, tombstones included. It follows every commit. */
export class StoredCache {
  readonly #view: ReadView;
  readonly #place: { readonly prefix: string; readonly tree: boolean };
  readonly #stored = new Map<string, Stored>();
  /** Keys that were written since they were read, each with the number of the last request at that time. */
  readonly #dirty = new Map<string, number>();
  /** Entries of Consul that are known to equal the stored ones. While Consul returns the same bytes, they need no comparison. */
  readonly settled = new Map<string, EncodedEntry>();
  #settledFor = '';
  #loaded = false;

  constructor(view: ReadView, place: { readonly prefix: string; readonly tree: boolean }) {
    this.#view = view;
    this.#place = place;
  }

  /** Forgets what is settled when the timeline or the terms have changed. */
  settledFor(timeline: number, terms: number): void {
    const given = `${timeline} ${terms}`;
    if (given !== this.#settledFor) this.settled.clear();
    this.#settledFor = given;
  }

  touched(key: string, lastRequest: number): void {
    this.#dirty.set(key, lastRequest);
  }

  /** Reads the keys in slices, so that little is left for `current`, which blocks the event loop. */
  async load(): Promise<void> {
    if (!this.#loaded) await this.#readAll();
    await scheduler.run('replicating keys', this.#readDirty());
  }

  async #readAll(): Promise<void> {
    const { prefix, tree } = this.#place;
    const to = tree ? prefixEnd(prefix) : `${prefix}\0`;
    const rows = rowsInPages(this.#view, Kind.kv, prefix, to);
    await scheduler.run(
      'replicating keys',
      forEach(rows, (row) => this.#stored.set(row.key, storedOf(row, 0))),
    );
    this.#loaded = true;
  }

  /** By key. */
  current(): ReadonlyMap<string, Stored> {
    atOnce(this.#readDirty());
    return this.#stored;
  }

  *#readDirty(): Steps<void> {
    for (const [key, storedAt] of this.#dirty) {
      this.#dirty.delete(key);
      this.settled.delete(key);
      const row = this.#view.get(Kind.kv, key);
      if (row === undefined) this.#stored.delete(key);
      else this.#stored.set(key, storedOf(row, storedAt));
      yield;
    }
  }
}

function storedOf(row: Row, storedAt: number): Stored {
  const { key, term, timeline, stamp } = row;
  const deleted = row.value === null;
  return {
    key,
    term,
    timeline,
    stamp,
    deleted,
    digest: deleted ? '' : rowDigest('kv', row, mirrorDigest),
    storedAt,
  };
}
