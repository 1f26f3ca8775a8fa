import { rowDigest } from '../../../../compat/routes/grapevine/mirror-digest.ts';
import { eachInSlices } from '../../../../src/kernel/steps.ts';
import { prefixEnd } from '../../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../../src/state/kinds.ts';
import { pagesOf } from '../../../../src/state/scan-rows.ts';
import type { ReadView, Row } from '../../../../src/state/store.ts';
import { mirrorDigest } from '../../../source/rules/digest.ts';
import type { Held } from '../../rules/held.ts';
import type { EncodedEntry } from '../../../source/read/decode-kv.ts';
import { nextTurn, stepByStep } from '../../../ports/slices.ts';

/** Rows that are read at once: their values are in memory while they are digested. */
const rowsAtOnce = 64;

/**
 * Numbers the requests to the source. What was stored here while a request was under way cannot contradict its answer: the
 * numbers tell it from what was there before.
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
export class HeldCache {
  readonly #view: ReadView;
  readonly #place: { readonly prefix: string; readonly tree: boolean };
  readonly #held = new Map<string, Held>();
  /** Keys that were written since they were read, each with the number of the last request at that time. */
  readonly #dirty = new Map<string, number>();
  /**
   * Entries of the source that are equal to what is held. While the source answers with the same bytes, nothing is to be
   * decided about them.
   */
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

  /** Reads in pieces, so that little is left for `current`, which holds the event loop. */
  async load(): Promise<void> {
    if (!this.#loaded) await this.#readAll();
    for (let left = this.#dirty.size; left > rowsAtOnce; left -= rowsAtOnce) {
      this.#readDirty(rowsAtOnce);
      await nextTurn();
    }
  }

  async #readAll(): Promise<void> {
    const { prefix, tree } = this.#place;
    const to = tree ? prefixEnd(prefix) : `${prefix}\0`;
    const read = (page: readonly Row[]): void =>
      page.forEach((row) => this.#held.set(row.key, heldOf(row, 0)));
    await stepByStep(eachInSlices(pagesOf(this.#view, Kind.kv, prefix, to, rowsAtOnce), 1, read));
    this.#loaded = true;
  }

  /** By key. */
  current(): ReadonlyMap<string, Held> {
    this.#readDirty(Infinity);
    return this.#held;
  }

  #readDirty(keysMax: number): void {
    let keys = 0;
    for (const [key, storedAt] of this.#dirty) {
      if (++keys > keysMax) return;
      this.#dirty.delete(key);
      this.settled.delete(key);
      const row = this.#view.get(Kind.kv, key);
      if (row === undefined) this.#held.delete(key);
      else this.#held.set(key, heldOf(row, storedAt));
    }
  }
}

function heldOf(row: Row, storedAt: number): Held {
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
