import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { Steps } from '../../src/kernel/steps.ts';
import type { ReadView, RowView } from '../../src/state/store.ts';
import type { Dependencies } from '../../src/state/topics.ts';
import { FoundTopics } from './found-topics.ts';

/** Each item counts as a row. */
type Rows = readonly unknown[] | ReadonlyMap<unknown, unknown>;

type ReadRows<T> = (view: RowView, dependencies: Dependencies) => Steps<T>;

interface Entry {
  readonly value: unknown;
  readonly rows: number;
  readonly topics: ReadonlySet<string>;
}

/**
 * Caches values read from the catalog until a commit touches a topic that they depend on. The number of cached rows
 * is limited, and the least recently used values are dropped first, so that questions for unknown names cannot fill
 * the memory.
 */
export class TopicMemo {
  readonly #view: ReadView;
  readonly #scheduler: Scheduler;
  /** Long reads that are under way. */
  readonly #reading = new Map<string, { readonly found: FoundTopics; readonly value: Promise<unknown> }>();
  readonly #rowsMax: number;
  readonly #entries = new Map<string, Entry>();
  readonly #keysByTopic = new Map<string, Set<string>>();
  #rows = 0;

  constructor(view: ReadView, rowsMax: number, scheduler: Scheduler) {
    this.#view = view;
    this.#scheduler = scheduler;
    this.#rowsMax = rowsMax;
  }

  get size(): number {
    return this.#entries.size;
  }

  /**
   * Returns the cached value or reads it: a promise if that takes many steps. The value shows all commits before the call. The same
   * key must always be used with the same type of value.
   */
  get<T extends Rows>(key: string, read: ReadRows<T>): T | Promise<T> {
    const reading = this.#reading.get(key);
    if (reading?.found.hasCommits === true) return reading.value.then(() => this.#shared(key, read));
    return this.#shared(key, read);
  }

  #shared<T extends Rows>(key: string, read: ReadRows<T>): T | Promise<T> {
    const held = this.#entries.get(key);
    if (held !== undefined) {
      this.#entries.delete(key);
      this.#entries.set(key, held);
      return held.value as T;
    }
    const reading = this.#reading.get(key);
    if (reading !== undefined) return reading.value as Promise<T>;
    const found = new FoundTopics();
    const value = this.#scheduler.run('reading the catalog', this.#read(key, read, found));
    if (value instanceof Promise) this.#reading.set(key, { found, value });
    return value;
  }

  *#read<T extends Rows>(key: string, read: ReadRows<T>, found: FoundTopics): Steps<T> {
    const view = this.#view.snapshot();
    try {
      const value = yield* read(view, found);
      const { topics, isOutdated } = found.take();
      if (!isOutdated) this.#keep(key, value, topics);
      return value;
    } finally {
      this.#reading.delete(key);
      view.close();
    }
  }

  #keep(key: string, value: Rows, topics: ReadonlySet<string>): void {
    // The entry itself takes about as much memory as two rows.
    const entry: Entry = { value, rows: ('size' in value ? value.size : value.length) + 2, topics };
    if (entry.rows > this.#rowsMax) return;
    this.#entries.set(key, entry);
    this.#rows += entry.rows;
    for (const topic of topics) {
      const keys = this.#keysByTopic.get(topic);
      if (keys === undefined) this.#keysByTopic.set(topic, new Set([key]));
      else keys.add(key);
    }
    for (const oldest of this.#entries.keys()) {
      if (this.#rows <= this.#rowsMax) break;
      this.#drop(oldest);
    }
  }

  /** Drops all values that depend on one of these topics. */
  touch(topics: Iterable<string>): void {
    for (const { found } of this.#reading.values()) found.touch(topics);
    if (this.#entries.size === 0) return;
    for (const topic of topics) {
      for (const key of this.#keysByTopic.get(topic) ?? []) this.#drop(key);
    }
  }

  #drop(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#entries.delete(key);
    this.#rows -= entry.rows;
    for (const topic of entry.topics) {
      const keys = this.#keysByTopic.get(topic);
      keys?.delete(key);
      if (keys?.size === 0) this.#keysByTopic.delete(topic);
    }
  }
}
