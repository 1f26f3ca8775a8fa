import { Kind } from '../../../src/state/kinds.ts';
import type { Row, RowView } from '../../../src/state/store.ts';

/** New keys share transactions once reverse replication has been behind for so long: with a long queue, and with any. */
const [longQueue, longBehindMsMax, behindMsMax] = [500, 10_000, 60_000];

/**
 * Keeps the order of keys by CreateIndex, on which queues rely. Consul gives all keys of a transaction one index, so each command
 * that has created keys needs a transaction of its own, after those of earlier commands.
 *
 * That costs a round trip each. If clients keep creating keys faster, the order is given up until the queue is empty,
 * because a lag that keeps growing would prevent a rollback.
 */
export class CreationOrder {
  readonly #view: RowView;
  readonly #keysMax: number;
  /** Keys that were created while a sweep could still find older ones. */
  readonly #early = new Set<string>();
  /** The time spent on batches since one last took the whole queue. */
  #behindMs = 0;

  constructor(view: RowView, keysMax: number) {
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

  isAffordable(queued: number): boolean {
    return this.#behindMs < (queued < longQueue ? behindMsMax : longBehindMsMax);
  }

  noteBatch(tookMs: number, hasLeftKeys: boolean): void {
    this.#behindMs = hasLeftKeys ? this.#behindMs + tookMs : 0;
  }

  #row(key: string): Row | undefined {
    const row = this.#view.get(Kind.kv, key);
    return row?.value ? row : undefined;
  }
}
