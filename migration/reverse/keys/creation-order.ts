import { Kind } from '../../../src/state/kinds.ts';
import type { Row, RowView } from '../../../src/state/store.ts';
import type { BatchBounds } from './key-queue.ts';

/** New keys take a transaction each, and locks wait for the end of a batch. */
const creationsPerBatch = 16;
/** After this long a backlog, the new keys of different folders share transactions. */
const behindMsMax = 10_000;
/** A folder is flooded if this many of its new keys wait: at first, and after a long backlog. */
const [floodKeys, lateFloodKeys, lateMs] = [500, 60, 60_000];
/** How many waiting keys are counted for one batch. */
const countedKeysMax = 5000;

const folderOf = (key: string): string => key.slice(0, key.lastIndexOf('/') + 1);

/** The new keys of one batch. */
export interface Creations {
  readonly choose: BatchBounds['choose'];
  /** Takes the CreateIndex of each new key of the batch. Keys of one rank share a transaction, and a lower rank goes first. */
  readonly ranksOf: (bornByKey: ReadonlyMap<string, number>) => ReadonlyMap<string, number>;
}

/**
 * Keeps the order of keys by CreateIndex, on which queues rely. Consul gives all keys of a transaction one index, so each command
 * that has created keys needs a transaction of its own, after those of earlier commands.
 *
 * That costs a round trip each, and a lag that keeps growing would prevent a rollback. So during a backlog, a transaction takes the
 * next new key of every folder. Only a folder that alone grows faster than that loses its order, until the queue is empty.
 */
export class CreationOrder {
  readonly #view: RowView;
  readonly #keysMax: number;
  /** Keys that were created while a sweep could still find older ones. */
  readonly #early = new Set<string>();
  /** The time spent on batches since one last took the whole queue. */
  #behindMs = 0;
  #hasLeftKeys = false;
  readonly #flooded = new Set<string>();
  readonly #onFlooded: (folder: string) => void;

  constructor(view: RowView, keysMax: number, onFlooded: (folder: string) => void) {
    this.#onFlooded = onFlooded;
    this.#view = view;
    this.#keysMax = keysMax;
  }

  /** The key's CreateIndex, if its last write has created it. */
  bornByLastWrite(key: string): number | undefined {
    const row = this.#row(key);
    return row?.born === row?.stamp ? row?.born : undefined;
  }

  bornOf(key: string): number | undefined {
    return this.#row(key)?.born;
  }

  /** To be called with each key that is created before a sweep has ended. */
  noteEarly(key: string): void {
    if (this.#early.size < this.#keysMax) this.#early.add(key);
  }

  /** The keys to create at Consul after a sweep, in order: those that it lacks, and those that have overtaken them. */
  afterSweep(missing: readonly string[]): readonly Pick<Row, 'key' | 'born'>[] {
    const isMissing = new Set(missing);
    const rows = [...new Set([...missing, ...this.#early])]
      .flatMap((key) => {
        const born = this.bornOf(key);
        return born === undefined ? [] : [{ key, born }];
      })
      .toSorted((a, b) => a.born - b.born);
    this.#early.clear();
    const first = rows.findIndex(({ key }) => isMissing.has(key));
    return first < 0 ? [] : rows.slice(first);
  }

  nextBatch(waiting: Iterable<string>): Creations {
    if (this.#behindMs < behindMsMax) {
      const commands = new Set<number>();
      return {
        ranksOf: (bornByKey) => bornByKey,
        choose: (_, born) => (commands.add(born).size > creationsPerBatch ? 'stop' : 'take'),
      };
    }
    this.#findFloods(waiting);
    const commandsByFolder = new Map<string, number[]>();
    return {
      ranksOf: (bornByKey) => this.#ranksInFolders(bornByKey),
      choose: (key, born) => {
        const folder = folderOf(key);
        const commands = commandsByFolder.get(folder) ?? [];
        if (this.#flooded.has(folder) || commands.includes(born)) return 'take';
        if (commands.length === creationsPerBatch) return 'skip';
        commandsByFolder.set(folder, [...commands, born]);
        return 'take';
      },
    };
  }

  /** Whether the last batch has left keys in the queue. */
  get isBehind(): boolean {
    return this.#hasLeftKeys;
  }

  /** `isAwaited`: a rollback waits, so folders that share transactions go on doing so. Otherwise the backlog would return. */
  noteBatch(tookMs: number, hasLeftKeys: boolean, isAwaited = false): void {
    this.#hasLeftKeys = hasLeftKeys;
    if (hasLeftKeys) this.#behindMs += tookMs;
    else {
      this.#behindMs = isAwaited && this.#behindMs >= behindMsMax ? behindMsMax : 0;
      this.#flooded.clear();
    }
  }

  /** These include keys that `choose` has not seen, since they were queued as changed. */
  #ranksInFolders(bornByKey: ReadonlyMap<string, number>): ReadonlyMap<string, number> {
    const folders = Map.groupBy(bornByKey, ([key]) => folderOf(key));
    const ranks = [...folders].flatMap(([folder, keys]) => {
      const commands = [...new Set(keys.map(([, born]) => born))].toSorted((a, b) => a - b);
      return keys.map(
        ([key, born]) => [key, this.#flooded.has(folder) ? 1 : 1 + commands.indexOf(born)] as const,
      );
    });
    return new Map(ranks);
  }

  #findFloods(waiting: Iterable<string>): void {
    const flood = this.#behindMs < lateMs ? floodKeys : lateFloodKeys;
    const counts = new Map<string, number>();
    let counted = 0;
    for (const key of waiting) {
      const folder = folderOf(key);
      const count = (counts.get(folder) ?? 0) + 1;
      counts.set(folder, count);
      if (count === flood && !this.#flooded.has(folder)) {
        this.#flooded.add(folder);
        this.#onFlooded(folder);
      }
      if (++counted === countedKeysMax) return;
    }
  }

  #row(key: string): Row | undefined {
    const row = this.#view.get(Kind.kv, key);
    return row?.value ? row : undefined;
  }
}
