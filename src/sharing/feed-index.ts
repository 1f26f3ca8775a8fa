import type { Steps } from '../kernel/steps.ts';
import { digestOfRow, Digests, type Digest } from './digests.ts';
import type { SharingPorts } from './ports.ts';
import type { RowSource } from './row-sources.ts';

/** Beyond this many changed topics it is cheaper to read everything again than to remember them. */
const touchedMax = 100_000;

/**
 * The digests of the rows of a feed, which is a set of rows that one datacenter, its home, shares with others. A commit only notes
 * what it touched; `refresh` reads that, in slices.
 */
export class FeedIndex {
  readonly digests = new Digests();
  readonly source: RowSource;
  readonly #scheduler: SharingPorts['scheduler'];
  /** Undefined: all rows must be read. */
  #touched: Set<string> | undefined;
  readonly #claimed = new Map<string, Digest>();
  #refreshing: Promise<void> = Promise.resolve();

  constructor(source: RowSource, scheduler: SharingPorts['scheduler']) {
    this.source = source;
    this.#scheduler = scheduler;
  }

  get isStale(): boolean {
    return this.#touched?.size !== 0;
  }

  /** Call it with the topics of every commit. */
  touch(topics: Iterable<string>): void {
    for (const each of topics) if (this.source.concerns(each)) this.#touched?.add(each);
    if ((this.#touched?.size ?? 0) > touchedMax) this.#touched = undefined;
  }

  /** Resolves once the digests show every commit before the call. */
  refresh(): Promise<void> {
    const read = (): void | Promise<void> => this.#scheduler.run('hashing shared rows', this.#readTouched());
    this.#refreshing = this.#refreshing.then(read, () => {
      this.#touched = undefined;
      return read();
    });
    return this.#refreshing;
  }

  /** Counts a row as present although it is not stored, so that the home does not send it again. */
  claim(key: string, digest: Digest): void {
    this.#claimed.set(key, digest);
    this.digests.set(key, digest);
  }

  /** Ends a claim: what is stored counts again. */
  release(key: string): void {
    this.#claimed.delete(key);
    this.#read(key);
  }

  *#readTouched(): Steps<void> {
    const touched = this.#touched;
    this.#touched = new Set();
    if (touched === undefined) return yield* this.#readAll();
    for (const each of touched) {
      const keys = this.source.keysOf(each);
      if (keys === undefined) return yield* this.#readAll();
      for (const key of keys) yield this.#read(key);
      yield;
    }
    return undefined;
  }

  *#readAll(): Steps<void> {
    for (const key of this.digests.keys()) {
      if (this.source.read(key) === undefined) this.#read(key);
      yield;
    }
    for (const key of this.source.allKeys()) yield this.#read(key);
  }

  #read(key: string): void {
    if (this.#claimed.has(key)) return;
    const value = this.source.read(key);
    this.digests.set(key, value && digestOfRow(key, value));
  }
}
