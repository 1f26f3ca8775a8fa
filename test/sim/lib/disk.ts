import { must } from '../../../src/kernel/assert.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import type { Disk as DiskPort, Row } from '../../../src/state/store.ts';

/** Methods of the store that change nothing themselves. */
export const readers: ReadonlySet<string> = new Set([
  'snapshot',
  'snapshotAt',
  'constructor',
  'get',
  'range',
  'recordKeys',
  'byIndex',
  'keysByIndex',
  'liveByIndex',
  'liveRange',
  'live',
  'suspectChecks',
  'tombstoneCount',
  'deletedIndex',
  'withoutFlush',
  'tombstones',
  'tableIndex',
  'headSeq',
  'getMeta',
  'indexed',
  'indexedKeys',
  'highestIndex',
  'kinds',
  'byDots',
  'origins',
  'setAside',
  'setAsideByDots',
  'setAsideCount',
  'transact',
  'attempt',
  'close',
]);

/** Methods of the store that change something. A backup consists of calls to them. */
export const writers: readonly string[] = [
  'put',
  'remove',
  'setMeta',
  'putOrigin',
  'removeOrigin',
  'putSetAside',
  'markReplayed',
  'removeSetAside',
];

interface Call {
  readonly name: string;
  readonly args: readonly unknown[];
}

/** A register before and after a put of a committed transaction. */
export interface Change {
  readonly before: Row | undefined;
  readonly after: Row;
}

/** How a running process times and watches the flushes of its disk. */
export interface Device {
  /** Calls `end` when the flush that begins now has taken its time. */
  readonly flushLater: (end: () => void) => void;
  /** The last moment at which the commit can be lost. */
  readonly onFlushEnd: (hasRegisters: boolean) => void;
  readonly onFlushed: () => void;
}

/** A commit that is not on disk yet. */
interface Unflushed {
  readonly calls: readonly Call[];
  readonly done: (error: unknown) => void;
}

/**
 * A gateway's disk, which survives its process. It has everything that was flushed, and nothing of a transaction that
 * threw. It can record its transactions, so that it can be restored to an earlier state.
 *
 * A transaction of the drive loop is run, recorded and rolled back. Its writes are repeated when its flush ends. So readers
 * see the state before it meanwhile, as with SQLite, while the machine's memory is ahead. A transaction that needs no flush shows
 * at once, and is lost with the power unless another one was flushed after it.
 */
export class Disk extends MemoryStore {
  /** Set while a process runs on this disk. */
  device: Device | undefined;
  /** How many registers were ever put. */
  puts = 0;
  readonly disk: DiskPort = {
    transact: (work, done) => this.#transactInBackground(work, done),
    isBusy: () => this.#unflushed !== undefined,
    whenIdle: (call) => (this.#unflushed === undefined ? call() : void this.#whenIdle.push(call)),
    hurry: () => this.#endFlush(),
  };
  #unflushed: Unflushed | undefined;
  #whenIdle: (() => void)[] = [];
  readonly #log: Call[] = [];
  readonly #keeps: boolean;
  #changes: Change[] = [];
  #depth = 0;
  #needsFlush = false;
  /** The mark up to which all is on disk; undefined: everything is. */
  #flushedMark: number | undefined;
  /** Called after each commit with the registers that it changed. */
  onCommit: ((changes: readonly Change[]) => void) | undefined;

  /** `keeps`: record all transactions for backups, which takes memory. */
  constructor(keeps: boolean) {
    super();
    this.#keeps = keeps;
    const methods = this as unknown as Record<string, (...args: unknown[]) => unknown>;
    for (const name of writers) {
      const inner = methods[name]?.bind(this);
      if (inner === undefined) throw new Error(`the store has no ${name}`);
      methods[name] = (...args) => {
        if (name === 'put') this.puts += 1;
        return this.#write(name, args, inner);
      };
    }
  }

  override transact<T>(work: () => T): T {
    this.#endFlush();
    this.#changes = [];
    const mark = this.#log.length;
    let value: T;
    try {
      value = super.transact(work);
    } catch (error) {
      this.#log.length = mark;
      throw error;
    }
    if (!this.#keeps) this.#log.length = 0;
    const changes = this.#changes;
    this.#changes = [];
    if (changes.length > 0) this.onCommit?.(changes);
    return value;
  }

  override withoutFlush(work: () => boolean): void {
    const before = this.#needsFlush;
    // Without a record of all transactions, none can be taken back.
    if (work() && this.#keeps) this.#needsFlush = before;
  }

  override attempt<T>(work: () => { readonly keep: boolean; readonly value: T }): T {
    const mark = this.#log.length;
    const changed = this.#changes.length;
    const undo = (): void => {
      this.#log.length = mark;
      this.#changes.length = changed;
    };
    try {
      return super.attempt(() => {
        const outcome = work();
        if (!outcome.keep) undo();
        return outcome;
      });
    } catch (error) {
      undo();
      throw error;
    }
  }

  /** Identifies the present state for `restoredTo`. */
  get mark(): number {
    return this.#log.length;
  }

  /** As `mark`, without what a loss of power would take. */
  get flushedMark(): number {
    return this.#flushedMark ?? this.#log.length;
  }

  /** A new disk with the state that this one had at a mark. */
  restoredTo(mark: number): Disk {
    const disk = new Disk(this.#keeps);
    disk.#repeat(this.#log.slice(0, mark));
    return disk;
  }

  /** The process ends: a commit that is not flushed is lost. Returns the disk that the next process finds. */
  losePower(): Disk {
    this.device = this.#unflushed = undefined;
    this.#whenIdle = [];
    if (this.#flushedMark === undefined) return this;
    const left = this.restoredTo(this.#flushedMark);
    left.onCommit = this.onCommit;
    return left;
  }

  /** The commit that is being flushed reaches the disk, but the process does not learn of it. */
  keepUnflushed(): void {
    const calls = this.#unflushed?.calls ?? [];
    this.#unflushed = this.#flushedMark = undefined;
    this.#repeat(calls);
  }

  #transactInBackground(work: () => void, done: (error: unknown) => void): boolean {
    this.#needsFlush = false;
    const calls = this.transact(() =>
      this.attempt(() => {
        const mark = this.#log.length;
        work();
        return { keep: false, value: this.#log.slice(mark) };
      }),
    );
    if (calls.length === 0) return false;
    if (!this.#needsFlush) {
      this.#flushedMark ??= this.#log.length;
      this.#repeat(calls);
      this.device?.onFlushed();
      return false;
    }
    const unflushed = (this.#unflushed = { calls, done });
    must(this.device).flushLater(() => this.#unflushed === unflushed && this.#endFlush());
    return true;
  }

  #endFlush(): void {
    const unflushed = this.#unflushed;
    if (unflushed === undefined) return;
    this.device?.onFlushEnd(unflushed.calls.some(({ name }) => name === 'put'));
    if (this.#unflushed !== unflushed) return;
    this.keepUnflushed();
    this.device?.onFlushed();
    unflushed.done(undefined);
    for (const call of this.#whenIdle.splice(0)) this.disk.whenIdle(call);
  }

  #repeat(calls: readonly Call[]): void {
    const methods = this as unknown as Record<string, (...args: readonly unknown[]) => unknown>;
    this.transact(() => {
      for (const { name, args } of calls) methods[name]?.(...args);
    });
  }

  #write(name: string, args: readonly unknown[], inner: (...args: readonly unknown[]) => unknown): unknown {
    if (this.#depth === 0) {
      this.#log.push({ name, args });
      this.#needsFlush = true;
      if (name === 'put') {
        const after = args[0] as Row;
        this.#changes.push({ before: this.get(after.kind, after.key), after });
      }
    }
    this.#depth += 1;
    try {
      return inner(...args);
    } finally {
      this.#depth -= 1;
    }
  }
}
