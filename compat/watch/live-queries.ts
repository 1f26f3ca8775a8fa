import { must } from '../../src/kernel/assert.ts';
import type { Scheduler } from '../../src/kernel/scheduler.ts';
import { forEach } from '../../src/kernel/steps.ts';
import type { ReadView } from '../../src/state/store.ts';
import { textType, type Answer, type LongAnswer, type Read, type StoredBody } from '../wire/http.ts';
import { isKeptWhole } from '../wire/stepped-answer.ts';
import { FoundTopics } from './found-topics.ts';
import { KeptPages } from './kept-pages.ts';
import { TopicIndex } from './topic-index.ts';

/** An answer, and forms of its body that are made once for all clients that get it. */
export interface SharedAnswer {
  readonly answer: Answer;
  /** The body where it is long. That of `answer` is then empty. */
  readonly stored?: StoredBody;
  /** The length of the body in bytes, and the body as bytes. Set when first needed. */
  byteLength?: number;
  bytes?: Uint8Array;
}

/** A blocked request. `deliver` is called at most once: when the result has changed, or by `expire`. */
export interface Waiter {
  /** Delivers the current answer, now or as soon as it is made. */
  expire(): void;
  /** The client has disconnected: delivers nothing. */
  cancel(): void;
}

/**
 * Makes the body of a long answer, piece by piece, so that others are served meanwhile. `done` is not called before this
 * returns, and never after the returned function, which gives up. The caller of `done` holds the body until `done` returns.
 */
export type StoreBody = (answer: LongAnswer, done: (made: StoredBody | Error) => void) => () => void;

export interface LiveQueriesOptions {
  readonly view: ReadView;
  readonly memoBytesMax: number;
  /** For pages of long lists. Default: none are kept. */
  readonly pagesBytesMax?: number;
  /** Left out: long answers are made at once. */
  readonly storeBody?: StoreBody;
  readonly scheduler: Scheduler;
  /** Gets what a read or `deliver` threw where no caller could be told. Default: it is thrown. */
  readonly onDefect?: (error: unknown) => void;
}

/** An index below that of every answer. */
export const beforeAll = -1;

interface Entry {
  readonly read: Read;
  topics: ReadonlySet<string>;
  readonly waiters: Set<Blocked>;
  /** Undefined while a long answer is made, and when it was dropped to save memory: it is then evaluated again on demand. */
  shared: SharedAnswer | undefined;
  /** Counts the changes of what the answer depends on. */
  changes: number;
  index: number | bigint;
  /** The `changes` at which `index` was that of the answer. */
  indexAt: number;
  /** A long answer that is being made. */
  making: { readonly found: FoundTopics; readonly stop: () => void } | undefined;
  /** Estimated memory for `shared` in bytes; 0 without it. */
  size: number;
}

interface Blocked {
  index: number | bigint;
  /** The `changes` when the client asked: its answer shows these at least. */
  since: number;
  /** Of the long answer that was under way then, if that may have been outdated already. */
  readonly doubts: FoundTopics | undefined;
  readonly deliver: (shared: SharedAnswer) => void;
}

type Woken = { readonly blocked: Blocked; readonly shared: SharedAnswer };

/** Estimated memory for an entry besides its body. Guess. */
const entryOverheadBytes = 1024;

/** A body that is not in memory counts as this part of its length, since it takes room elsewhere. Guess. */
const storedShare = 1 / 64;

/**
 * Evaluates reads and blocks those that must wait. Reads with the same key share one entry, and so one evaluation
 * per change, whatever the number of clients. The topics of a commit select the entries that depend on it: entries
 * with waiting clients are evaluated again, the others are dropped. So a kept result is always current, and a change
 * wakes no query that does not depend on it.
 *
 * A long answer is made while the state goes on changing. Who asked before it was begun gets it; who asks after a later
 * change waits for the next one.
 */
export class LiveQueries {
  readonly #options: LiveQueriesOptions;
  readonly #entries = new Map<string, Entry>();
  /** Entries without waiting clients, least recently used first. */
  readonly #idle = new Set<Entry>();
  /** Entries with waiting clients whose answer is in memory. */
  readonly #blocking = new Set<Entry>();
  readonly #byTopic = new TopicIndex<Entry>();
  /** Of the long answers that are being made. */
  readonly #finding = new Set<FoundTopics>();
  readonly #keptPages: KeptPages;
  #memoBytes = 0;
  #waiting = 0;
  #evaluations = 0;

  constructor(options: LiveQueriesOptions) {
    this.#options = options;
    this.#keptPages = new KeptPages(options.pagesBytesMax ?? 0);
  }

  get stats(): {
    readonly entries: number;
    readonly waiting: number;
    readonly evaluations: number;
    readonly memoBytes: number;
  } {
    return {
      entries: this.#entries.size,
      waiting: this.#waiting,
      evaluations: this.#evaluations,
      memoBytes: this.#memoBytes,
    };
  }

  /** Whether the result is in memory. If so, it is current, whenever it was evaluated. */
  hasResult(read: Read): boolean {
    return this.#entries.get(read.key)?.shared !== undefined;
  }

  /** The current answer. Undefined: it is long, and being made. `wait` for an index above `beforeAll` gets it. */
  answer(read: Read): SharedAnswer | undefined {
    const entry = this.#entry(read);
    const shared = this.#shared(entry);
    this.#trim();
    return shared;
  }

  /**
   * Waits until the index of the answer exceeds `index` (or differs from it, see `Read.wakesOn`). The caller has
   * called `answer` just before, and the index of that answer does not.
   */
  wait(read: Read, index: number | bigint, deliver: (shared: SharedAnswer) => void): Waiter {
    const entry = this.#entry(read);
    const doubts = entry.making?.found.hasCommits === true ? entry.making.found : undefined;
    const blocked: Blocked = { index, since: entry.changes, doubts, deliver };
    entry.waiters.add(blocked);
    this.#waiting += 1;
    this.#file(entry);
    this.#trim();
    return {
      cancel: () => this.#leave(entry, blocked),
      expire: () => {
        if (!entry.waiters.has(blocked)) return;
        let shared: SharedAnswer | undefined = defect(entry.index);
        try {
          shared = this.#shared(entry);
        } finally {
          if (shared === undefined) blocked.index = beforeAll;
          else {
            entry.waiters.delete(blocked);
            this.#waiting -= 1;
            try {
              deliver(shared);
            } finally {
              this.#tidy(entry);
            }
          }
        }
      },
    };
  }

  /** Makes a long answer that is neither shared nor kept. Answers how to give it up. */
  once(answer: LongAnswer, deliver: (made: SharedAnswer | Error) => void): () => void {
    return must(this.#options.storeBody)(answer, (made) =>
      deliver(made instanceof Error ? made : sharedOf(answer, made)),
    );
  }

  /**
   * Evaluates the reads that depend on these topics, and wakes their clients.
   *
   * @throws what a read or `deliver` threw, after all others were served: a defect in one answer must not keep other
   * clients waiting
   */
  touch(topics: Iterable<string>): void {
    this.#keptPages.touch(topics);
    for (const found of this.#finding) found.touch(topics);
    const woken: Woken[] = [];
    const errors: unknown[] = [];
    for (const entry of this.#byTopic.affected(topics)) {
      entry.changes += 1;
      if (entry.waiters.size === 0) this.#drop(entry);
      else if (entry.making === undefined) this.#refresh(entry, woken, errors);
    }
    this.#trim();
    // Delivered last, when all entries are current: a client that is woken may send its next request at once.
    this.#wake(woken, errors);
    throwAll(errors.splice(0));
  }

  /** Drops all results. Waiting clients get nothing. */
  close(): void {
    for (const entry of [...this.#entries.values()]) this.#drop(entry);
    this.#keptPages.clear();
  }

  #entry(read: Read): Entry {
    const held = this.#entries.get(read.key);
    if (held !== undefined) {
      // Moves it to the end, as the most recently used one.
      if (this.#idle.delete(held)) this.#idle.add(held);
      return held;
    }
    const entry: Entry = {
      read,
      topics: new Set(),
      waiters: new Set(),
      shared: undefined,
      changes: 0,
      index: 0,
      indexAt: -1,
      making: undefined,
      size: 0,
    };
    this.#evaluate(entry);
    this.#entries.set(read.key, entry);
    this.#file(entry);
    return entry;
  }

  #shared(entry: Entry): SharedAnswer | undefined {
    if (entry.shared !== undefined || entry.making !== undefined) return entry.shared;
    const shared = this.#evaluate(entry);
    this.#file(entry);
    return shared;
  }

  /** Evaluates the read. If it throws, the entry is unchanged. Undefined: the answer is long, and now being made. */
  #evaluate(entry: Entry): SharedAnswer | undefined {
    this.#evaluations += 1;
    const { read } = entry;
    const { view, storeBody } = this.#options;
    const found = new FoundTopics();
    const answer =
      read.begin === undefined || storeBody === undefined
        ? read.evaluate(view, found)
        : read.begin(view, found, this.#keptPages);
    this.#dependOn(entry, found.take().topics);
    if (!('kind' in answer)) return this.#set(entry, { answer });
    const { changes } = entry;
    this.#unset(entry);
    const stop = storeBody?.(answer, (made) => this.#made(entry, changes, answer, made));
    entry.making = { found, stop: stop ?? (() => undefined) };
    this.#finding.add(found);
    return undefined;
  }

  #dependOn(entry: Entry, topics: ReadonlySet<string>): void {
    this.#byTopic.remove(entry, entry.topics);
    entry.topics = topics;
    this.#byTopic.add(entry, topics);
  }

  /** Adds the topics that the later steps of a long answer have found. */
  #endMaking(entry: Entry): void {
    const { found } = must(entry.making);
    entry.making = undefined;
    this.#finding.delete(found);
    const { topics, isOutdated } = found.take();
    for (const name of entry.topics) topics.add(name);
    this.#dependOn(entry, topics);
    if (!isOutdated) return;
    entry.changes += 1;
    for (const blocked of entry.waiters) if (blocked.doubts === found) blocked.since = entry.changes;
  }

  /** Keeps the answer to the present state. */
  #set(entry: Entry, { answer, stored }: SharedAnswer): SharedAnswer {
    // Where nothing has changed since an earlier evaluation, the index stays the same.
    if (entry.indexAt !== entry.changes) entry.index = answer.index;
    entry.indexAt = entry.changes;
    const shared = { answer: { ...answer, index: entry.index }, ...(stored !== undefined && { stored }) };
    this.#unset(entry);
    stored?.hold();
    entry.shared = shared;
    this.#resize(entry, entryOverheadBytes + 2 * answer.body.length + (stored?.bytes ?? 0) * storedShare);
    return shared;
  }

  #unset(entry: Entry): void {
    entry.shared?.stored?.release();
    entry.shared = undefined;
    this.#resize(entry, 0);
  }

  /** A long answer is complete, or could not be made. */
  #made(entry: Entry, changes: number, answer: LongAnswer, made: StoredBody | Error): void {
    const errors: unknown[] = [];
    const woken: Blocked[] = [];
    this.#endMaking(entry);
    let shared: SharedAnswer;
    if (made instanceof Error) {
      errors.push(made);
      shared = defect(entry.index);
    } else {
      shared = sharedOf(answer, made);
      if (changes === entry.changes) shared = this.#set(entry, shared);
    }
    for (const blocked of entry.waiters) {
      if (blocked.since > changes) continue;
      if (made instanceof Error || shared.answer.index > blocked.index) woken.push(blocked);
    }
    this.#remove(entry, woken);
    const all = woken.map((blocked) => ({ blocked, shared }));
    if (entry.waiters.size > 0 && entry.changes > changes) this.#refresh(entry, all, errors);
    this.#wake(all, errors, shared.stored);
    this.#tidy(entry);
    this.#report(errors.splice(0));
  }

  /** `stored`: a body that is held until all have it. */
  #wake(woken: readonly Woken[], errors: unknown[], stored?: StoredBody): void {
    const wake = ({ blocked, shared }: Woken): void => handOver(blocked, shared, errors);
    const rest =
      woken.length === 0
        ? undefined
        : this.#options.scheduler.run('waking blocking queries', forEach(woken, wake));
    if (rest === undefined) return;
    stored?.hold();
    void rest.finally(() => stored?.release()).then(() => this.#report(errors));
  }

  #report(errors: readonly unknown[]): void {
    if (this.#options.onDefect === undefined) throwAll(errors);
    else for (const error of errors) this.#options.onDefect(error);
  }

  #refresh(entry: Entry, all: Woken[], errors: unknown[]): void {
    let failed = false;
    let shared: SharedAnswer | undefined = defect(entry.index);
    try {
      shared = this.#evaluate(entry);
    } catch (error) {
      errors.push(error);
      failed = true;
    }
    if (shared === undefined) {
      this.#file(entry);
      return;
    }
    const { index } = shared.answer;
    const woken: Blocked[] = [];
    for (const blocked of entry.waiters) {
      // oxlint-disable-next-line eqeqeq -- number and bigint indexes compare by value
      const wakes = entry.read.wakesOn === 'difference' ? index != blocked.index : index > blocked.index;
      if (wakes || failed) woken.push(blocked);
    }
    this.#remove(entry, woken);
    for (const blocked of woken) all.push({ blocked, shared });
    if (failed) this.#drop(entry);
    else this.#file(entry);
  }

  #remove({ waiters }: Entry, woken: readonly Blocked[]): void {
    if (woken.length === waiters.size) waiters.clear();
    else for (const blocked of woken) waiters.delete(blocked);
    this.#waiting -= woken.length;
  }

  #leave(entry: Entry, blocked: Blocked): void {
    if (!entry.waiters.delete(blocked)) return;
    this.#waiting -= 1;
    this.#tidy(entry);
  }

  /** After clients have left: an entry is useless without an answer. */
  #tidy(entry: Entry): void {
    if (this.#entries.get(entry.read.key) !== entry) return;
    if (entry.waiters.size === 0 && entry.shared === undefined) this.#drop(entry);
    else this.#file(entry);
    this.#trim();
  }

  /** Moves the entry to `#idle` or `#blocking`, according to its clients and its answer. */
  #file(entry: Entry): void {
    if (entry.waiters.size === 0) {
      this.#blocking.delete(entry);
      this.#idle.add(entry);
    } else {
      this.#idle.delete(entry);
      if (entry.shared !== undefined) this.#blocking.add(entry);
    }
  }

  #resize(entry: Entry, size: number): void {
    this.#memoBytes += size - entry.size;
    entry.size = size;
  }

  #drop(entry: Entry): void {
    entry.making?.stop();
    if (entry.making !== undefined) this.#finding.delete(entry.making.found);
    entry.making = undefined;
    this.#dependOn(entry, new Set());
    this.#entries.delete(entry.read.key);
    this.#idle.delete(entry);
    this.#blocking.delete(entry);
    this.#unset(entry);
  }

  /** Keeps memory within the budget: drops the least recently used results, then the answers of blocked reads. */
  #trim(): void {
    if (this.#memoBytes <= this.#options.memoBytesMax) return;
    for (const entry of this.#idle) {
      this.#drop(entry);
      if (this.#memoBytes <= this.#options.memoBytesMax) return;
    }
    for (const entry of this.#blocking) {
      this.#blocking.delete(entry);
      this.#unset(entry);
      if (this.#memoBytes <= this.#options.memoBytesMax) return;
    }
  }
}

function sharedOf(answer: LongAnswer, stored: StoredBody): SharedAnswer {
  const body = isKeptWhole(answer) ? stored.whole() : undefined;
  return { answer: { ...answer.end(), body: body ?? '' }, ...(body === undefined && { stored }) };
}

function handOver(blocked: Blocked, shared: SharedAnswer, errors: unknown[]): void {
  try {
    blocked.deliver(shared);
  } catch (error) {
    errors.push(error);
  }
}

function throwAll(errors: readonly unknown[]): void {
  if (errors.length === 1) throw errors[0];
  if (errors.length > 1) throw new AggregateError(errors, 'several answers failed');
}

/** The answer for clients whose read threw. The error itself goes to the log. */
function defect(index: number | bigint): SharedAnswer {
  const body = 'internal error: see the log of this gateway';
  return { answer: { status: 500, body, contentType: textType, index } };
}
