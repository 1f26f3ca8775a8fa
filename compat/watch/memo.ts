import type { Scheduler } from '../../src/kernel/scheduler.ts';
import { forEach, type Steps } from '../../src/kernel/steps.ts';
import type { Dependencies } from '../../src/state/topics.ts';
import { isAboutKeys, TopicIndex } from './topic-index.ts';

/** Something that is computed from the state. Queries with equal keys share their value. */
export interface Query<T> {
  readonly key: string;
  /** The memory that the query itself keeps alive, in the unit of `sizeOf`. Default: none. */
  readonly size?: number;
  /**
   * Computes the value for the state at the time of the call, and adds every topic that it depends on to `dependencies`. It may
   * stop with an error once `isAbandoned` returns true.
   */
  evaluate(dependencies: Dependencies, isAbandoned: () => boolean): T | Promise<T>;
}

/** A request that has no value yet. */
export interface Waiter {
  /** From now on any value is accepted: it is delivered now, or as soon as it is computed. */
  expire(): void;
  /** Nothing is delivered. */
  cancel(): void;
}

export interface MemoOptions<T> {
  readonly scheduler: Scheduler;
  /** The memory that a value takes, in any unit. Above `sizeMax` in total, the least recently used values are dropped. */
  readonly sizeOf: (value: T) => number;
  readonly sizeMax: number;
  /** For values with a reference count. `evaluate` returns one reference, and a value is valid only while it is delivered. */
  readonly counted?: (value: T) => { retain(): void; release(): void } | undefined;
  /** Gets what a `deliver` threw. Other requests are still served. */
  readonly onDefect: (error: unknown) => void;
}

interface Entry<T> {
  readonly query: Query<T>;
  /** What the last evaluation has found so far. They stay in the index after its value is dropped, for the waiting requests. */
  readonly topics: Set<string>;
  readonly requests: Set<Request<T>>;
  /** Always current: a commit that touches one of the topics removes it. */
  kept: { readonly value: T; readonly size: number } | undefined;
  evaluation: Evaluation | undefined;
}

/** An evaluation during which commits may happen. */
interface Evaluation {
  /** The number of commits that its value shows. */
  readonly commits: number;
  /** What later commits have touched, but for keys: it may find a topic only afterwards. */
  readonly touched: ReadonlySet<string>[];
  isOutdated: boolean;
}

interface Request<T> {
  /** The number of commits before it. */
  readonly commits: number;
  accepts: (value: T) => boolean;
  readonly deliver: (result: T | Error) => void;
  /** It has rejected the value of the present state, so only a change is of interest. */
  isParked: boolean;
}

const anyValue = (): boolean => true;
const served: Waiter = { expire: () => undefined, cancel: () => undefined };

/**
 * Evaluates each query once per change of what it depends on, however many ask or wait. The topics of a commit select the
 * entries that depend on it: their values are dropped, and those with waiting requests are evaluated again.
 *
 * A long evaluation shows the state at its start. If a commit outdates it, it still serves the requests from before its start:
 *
 *     A asks   evaluation 1 starts
 *     commit   touches one of its topics
 *     B asks
 *              evaluation 1 ends: A gets it, and it is not kept. Evaluation 2 starts for B
 */
export class Memo<T> {
  readonly #options: MemoOptions<T>;
  readonly #entries = new Map<string, Entry<T>>();
  readonly #byTopic = new TopicIndex<Entry<T>>();
  /** Entries with a value, the least recently used first. */
  readonly #recent = new Set<Entry<T>>();
  /** Evaluations that have paused. */
  readonly #running = new Set<Evaluation>();
  #commits = 0;
  #size = 0;
  #waiting = 0;
  #evaluations = 0;

  constructor(options: MemoOptions<T>) {
    this.#options = options;
  }

  get stats(): Readonly<Record<'entries' | 'waiting' | 'evaluations' | 'size', number>> {
    return {
      entries: this.#entries.size,
      waiting: this.#waiting,
      evaluations: this.#evaluations,
      size: this.#size,
    };
  }

  /** The value if it is in memory. If so, it is current. */
  peek(key: string): T | undefined {
    const entry = this.#entries.get(key);
    if (entry?.kept === undefined) return undefined;
    this.#recent.delete(entry);
    this.#recent.add(entry);
    return entry.kept.value;
  }

  /**
   * Delivers, once and maybe before it returns, the first value that shows all commits before this call and that `accepts`
   * returns true for, or the error of an evaluation. A rejected value is followed by another after each change. `accepts` must
   * not call the memo.
   */
  request(
    query: Query<T>,
    deliver: (result: T | Error) => void,
    accepts: (value: T) => boolean = anyValue,
  ): Waiter {
    const value = this.peek(query.key);
    if (value !== undefined && accepts(value)) {
      this.#deliver(deliver, value);
      return served;
    }
    const entry = this.#entries.get(query.key) ?? this.#add(query);
    const request: Request<T> = { commits: this.#commits, accepts, deliver, isParked: value !== undefined };
    entry.requests.add(request);
    this.#waiting += 1;
    this.#refresh(entry);
    return { expire: () => this.#expire(entry, request), cancel: () => this.#leave(entry, [request]) };
  }

  /** Call it after each commit, before anything is read. */
  touch(topics: Iterable<string>): void {
    this.#commits += 1;
    if (this.#running.size > 0) {
      const names = new Set(Iterator.from(topics).filter((name) => !isAboutKeys(name)));
      if (names.size > 0) for (const { touched } of this.#running) touched.push(names);
    }
    const affected = this.#byTopic.affected(topics);
    if (affected.size === 0) return;
    // All values go before any is delivered: a client that is woken may send its next request at once.
    for (const entry of affected) this.#outdate(entry);
    this.#run(forEach(affected, (entry) => this.#refresh(entry)));
  }

  /** Drops all values. Waiting requests get nothing. */
  close(): void {
    for (const entry of this.#entries.values()) {
      this.#dropValue(entry);
      this.#leave(entry, [...entry.requests]);
      this.#removeIfUnused(entry);
    }
  }

  #add(query: Query<T>): Entry<T> {
    const entry: Entry<T> = {
      query,
      topics: new Set(),
      requests: new Set(),
      kept: undefined,
      evaluation: undefined,
    };
    this.#entries.set(query.key, entry);
    return entry;
  }

  #outdate(entry: Entry<T>): void {
    if (entry.evaluation !== undefined) entry.evaluation.isOutdated = true;
    for (const request of entry.requests) request.isParked = false;
    this.#dropValue(entry);
    this.#removeIfUnused(entry);
  }

  /** Starts an evaluation, if a request needs one. */
  #refresh(entry: Entry<T>): void {
    if (entry.kept !== undefined || entry.evaluation !== undefined) return;
    if (areAllParked(entry.requests)) return;
    const evaluation: Evaluation = { commits: this.#commits, touched: [], isOutdated: false };
    entry.evaluation = evaluation;
    this.#evaluations += 1;
    this.#forgetTopics(entry);
    const finish = (result: T | Error): void => this.#finish(entry, evaluation, result);
    let result: T | Error | Promise<T>;
    try {
      const dependencies = { add: (name: string) => this.#depend(entry, evaluation, name) };
      result = entry.query.evaluate(dependencies, () => entry.evaluation !== evaluation);
    } catch (error) {
      result = asError(error);
    }
    if (!(result instanceof Promise)) return finish(result);
    this.#running.add(evaluation);
    result.catch(asError).then(finish).catch(this.#options.onDefect);
  }

  #depend(entry: Entry<T>, evaluation: Evaluation, name: string): void {
    if (entry.evaluation !== evaluation || entry.topics.has(name)) return;
    entry.topics.add(name);
    this.#byTopic.add(entry, [name]);
    // Changed keys are too many to note, so any commit counts against a key that is found late.
    const isMissed = isAboutKeys(name)
      ? this.#commits > evaluation.commits
      : evaluation.touched.some((names) => names.has(name));
    if (isMissed) evaluation.isOutdated = true;
  }

  #finish(entry: Entry<T>, evaluation: Evaluation, result: T | Error): void {
    this.#running.delete(evaluation);
    if (entry.evaluation !== evaluation) return this.#release(result);
    entry.evaluation = undefined;
    const { isOutdated, commits } = evaluation;
    const isServed = (request: Request<T>): boolean => {
      if (result instanceof Error) return true;
      if (isOutdated) return request.commits <= commits && request.accepts(result);
      return !request.isParked && request.accepts(result);
    };
    const woken = [...entry.requests].filter(isServed);
    for (const request of entry.requests) request.isParked = !isOutdated;
    if (!isOutdated && !(result instanceof Error)) this.#keep(entry, result);
    this.#leave(entry, woken);
    this.#run(this.#deliverAll(woken, result));
    this.#refresh(entry);
  }

  #expire(entry: Entry<T>, request: Request<T>): void {
    if (!entry.requests.has(request)) return;
    request.accepts = anyValue;
    request.isParked = false;
    const { kept } = entry;
    if (kept === undefined) return this.#refresh(entry);
    this.#leave(entry, [request]);
    this.#deliver(request.deliver, kept.value);
  }

  #leave(entry: Entry<T>, requests: readonly Request<T>[]): void {
    const before = entry.requests.size;
    for (const request of requests) entry.requests.delete(request);
    this.#waiting -= before - entry.requests.size;
    this.#removeIfUnused(entry);
  }

  *#deliverAll(requests: readonly Request<T>[], result: T | Error): Steps<void> {
    yield* forEach(requests, ({ deliver }) => this.#deliver(deliver, result));
    this.#release(result);
  }

  #deliver(deliver: Request<T>['deliver'], result: T | Error): void {
    try {
      deliver(result);
    } catch (error) {
      this.#options.onDefect(error);
    }
  }

  #run(steps: Steps<void>): void {
    const { scheduler, onDefect } = this.#options;
    const rest = scheduler.run('waking blocking queries', steps);
    if (rest instanceof Promise) rest.catch(onDefect);
  }

  #keep(entry: Entry<T>, value: T): void {
    const { sizeOf, sizeMax, counted } = this.#options;
    const size = sizeOf(value) + (entry.query.size ?? 0);
    if (size > sizeMax) return;
    counted?.(value)?.retain();
    entry.kept = { value, size };
    this.#size += size;
    this.#recent.add(entry);
    for (const oldest of this.#recent) {
      if (this.#size <= sizeMax) return;
      this.#dropValue(oldest);
      this.#removeIfUnused(oldest);
    }
  }

  #dropValue(entry: Entry<T>): void {
    const { kept } = entry;
    if (kept === undefined) return;
    entry.kept = undefined;
    this.#size -= kept.size;
    this.#recent.delete(entry);
    this.#release(kept.value);
  }

  #release(result: T | Error): void {
    if (!(result instanceof Error)) this.#options.counted?.(result)?.release();
  }

  /** An entry without a value or a request goes, and its evaluation is abandoned. */
  #removeIfUnused(entry: Entry<T>): void {
    if (entry.kept !== undefined || entry.requests.size > 0 || this.#entries.get(entry.query.key) !== entry)
      return;
    entry.evaluation = undefined;
    this.#forgetTopics(entry);
    this.#entries.delete(entry.query.key);
  }

  #forgetTopics(entry: Entry<T>): void {
    this.#byTopic.remove(entry, entry.topics);
    entry.topics.clear();
  }
}

function areAllParked(requests: Iterable<{ readonly isParked: boolean }>): boolean {
  for (const { isParked } of requests) if (!isParked) return false;
  return true;
}

function asError(error: unknown): Error {
  return error instanceof Error ? error : new Error(String(error));
}
