import type { Scheduler } from '../../src/kernel/scheduler.ts';
import { prefixEnd } from '../../src/kernel/utf8-order.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView, ScannedRow, Snapshot } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import type { TreeCache } from '../wire/list-pages.ts';
import { Memo } from './memo.ts';

/** Of one tree, and of all. A row takes about `rowBytes` besides its key and value. */
const [treeBytesMax, bytesMax, rowBytes] = [16 * 1024, 2 * 1024 * 1024, 300];

const sizeOf = ({ key, value }: ScannedRow): number => rowBytes + 2 * key.length + (value?.length ?? 0);

/**
 * The rows of small trees that transactions have read, until a key in them changes. A transaction may have 128 `get-tree`, and
 * each would otherwise be a query to SQLite.
 */
export class SmallTrees implements TreeCache {
  readonly #view: ReadView;
  readonly #memo: Memo<{ readonly rows: readonly ScannedRow[]; readonly bytes: number }>;

  constructor(view: ReadView, scheduler: Scheduler, onDefect: (error: unknown) => void) {
    this.#view = view;
    this.#memo = new Memo({ scheduler, onDefect, sizeMax: bytesMax, sizeOf: ({ bytes }) => bytes });
  }

  rows(snapshot: Snapshot, prefix: string): Iterable<ScannedRow> {
    return this.#memo.peek(prefix)?.rows ?? this.#read(snapshot, prefix);
  }

  /** Call it after each commit. */
  touch(topics: Iterable<string>): void {
    this.#memo.touch(topics);
  }

  *#read(snapshot: Snapshot, prefix: string): Iterable<ScannedRow> {
    const rows: ScannedRow[] = [];
    let bytes = rowBytes + 4 * prefix.length;
    for (const row of snapshot.scan(Kind.kv, prefix, prefixEnd(prefix))) {
      if ((bytes += sizeOf(row)) <= treeBytesMax) rows.push(row);
      yield row;
    }
    // The reader may have paused, and a commit of that time would not have outdated the rows.
    if (bytes > treeBytesMax || snapshot.tableIndex(Kind.kv) !== this.#view.tableIndex(Kind.kv)) return;
    this.#memo.request(
      {
        key: prefix,
        evaluate: (dependencies) => {
          dependencies.add(topic.keyPrefix(prefix));
          return { rows, bytes };
        },
      },
      () => undefined,
    );
  }
}
