import { Kind } from '../../state/kinds.ts';
import type { Row } from '../../state/store.ts';

/** Memory of a kept row without its key and value, in bytes. Guess. */
const rowBytes = 300;

/** What all moments together may take, in bytes. Guess: reading on in the oldest goes through all of it. */
const bytesMaxDefault = 8 * 1024 * 1024;

interface Moment {
  /** The highest index of all keys at that time. */
  readonly index: number;
  /** Rows as they were until the next moment, of keys that have changed before it. Undefined: there was none. */
  readonly replaced: Map<string, Row | undefined>;
  bytes: number;
}

/**
 * Earlier states of all keys, for lists that clients read in several requests. What writes replace is kept once, for the latest
 * moment; an earlier one finds it there. Where there is no room, the oldest moments are forgotten.
 */
export class Moments {
  readonly #bytesMax: number;
  /** The oldest first. */
  readonly #moments: Moment[] = [];
  #bytes = 0;

  constructor(bytesMax = bytesMaxDefault) {
    this.#bytesMax = bytesMax;
  }

  /** Keeps the state that has this index readable: it is the present one. */
  add(index: number): void {
    if (this.#moments.at(-1)?.index === index) return;
    this.#moments.push({ index, replaced: new Map(), bytes: 0 });
    this.#grow(rowBytes);
  }

  has(index: number): boolean {
    return this.#moments.some((moment) => moment.index === index);
  }

  /** A write is about to change this key. `held` reads its present row. */
  keep(kind: Kind, key: string, held: () => Row | undefined): void {
    const latest = this.#moments.at(-1);
    if (latest === undefined || kind !== Kind.kv || latest.replaced.has(key)) return;
    const row = held();
    latest.replaced.set(key, row);
    this.#grow(bytesOf(key, row));
  }

  /** Rows as they were at that moment, of keys that have changed since: of each the first one that comes. */
  *replacedSince(index: number): Iterable<readonly [string, Row | undefined]> {
    for (const moment of this.#moments) if (moment.index >= index) yield* moment.replaced;
  }

  #grow(bytes: number): void {
    const latest = this.#moments.at(-1);
    if (latest !== undefined) latest.bytes += bytes;
    this.#bytes += bytes;
    while (this.#bytes > this.#bytesMax) this.#bytes -= this.#moments.shift()?.bytes ?? 0;
  }
}

/** Memory that a kept row takes, in bytes. */
export function bytesOf(key: string, row: Row | undefined): number {
  return rowBytes + key.length + (row?.value?.length ?? 0);
}
