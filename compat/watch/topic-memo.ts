import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { Steps } from '../../src/kernel/steps.ts';
import { inSnapshot } from '../../src/state/scan-rows.ts';
import type { ReadView, Snapshot } from '../../src/state/store.ts';
import type { Dependencies } from '../../src/state/topics.ts';
import { Memo } from './memo.ts';

/** Each item counts as a row. */
type Rows = readonly unknown[] | ReadonlyMap<unknown, unknown>;

/** An entry itself takes about as much memory as two rows. */
const overheadRows = 2;

/** The reads of DNS and of prepared queries, in a `Memo` of their decoded rows. */
export class TopicMemo {
  readonly #view: ReadView;
  readonly #scheduler: Scheduler;
  readonly #memo: Memo<Rows>;

  constructor(view: ReadView, rowsMax: number, scheduler: Scheduler) {
    this.#view = view;
    this.#scheduler = scheduler;
    this.#memo = new Memo({
      scheduler,
      sizeMax: rowsMax,
      sizeOf: (rows) => overheadRows + ('size' in rows ? rows.size : rows.length),
      // Deliveries only settle promises.
      onDefect: (error) => {
        throw error;
      },
    });
  }

  get size(): number {
    return this.#memo.stats.entries;
  }

  /** The value for the present state: a promise only if reading it pauses. A key must always be used with the same `read`. */
  get<T extends Rows>(
    key: string,
    read: (snapshot: Snapshot, dependencies: Dependencies) => Steps<T>,
  ): T | Promise<T> {
    const kept = this.#memo.peek(key);
    if (kept !== undefined) return kept as T;
    let result = undefined as Rows | Error | undefined;
    let deliver = (delivered: Rows | Error): void => void (result = delivered);
    const evaluate = (dependencies: Dependencies): T | Promise<T> =>
      this.#scheduler.run(
        'reading the catalog',
        inSnapshot(this.#view, (snapshot) => read(snapshot, dependencies)),
      );
    this.#memo.request({ key, evaluate }, (delivered) => deliver(delivered));
    if (result !== undefined) return valueOf(result) as T;
    return new Promise<Rows | Error>((resolve) => (deliver = resolve)).then(valueOf) as Promise<T>;
  }

  /** Call it after each commit. */
  touch(topics: Iterable<string>): void {
    this.#memo.touch(topics);
  }
}

function valueOf(result: Rows | Error): Rows {
  if (result instanceof Error) throw result;
  return result;
}
