/** This many are kept one by one. Older ones count as ambiguous together. */
const keptMax = 8192;

/**
 * The stamps that may stand for more than one state of the keys when a gateway returns them as an index:
 *
 * - Two owners have used the same microsecond. A gateway that has only one of the two writes returns its stamp also for keys that
 *   it lacks, since an empty result has the index of the table.
 * - One write took several log entries. A gateway that has only the first shows it under the stamp.
 *
 * In both cases a later entry with that stamp gets a fresh index here, unless this gateway wrote them all.
 */
export class AmbiguousStamps {
  readonly #stamps = new Set<number>();
  #allUpTo: number;

  /** `highest`: nothing is known of the stamps up to this one. */
  constructor(highest: number) {
    this.#allUpTo = highest;
  }

  has(stamp: number): boolean {
    return stamp <= this.#allUpTo || this.#stamps.has(stamp);
  }

  add(stamp: number): void {
    if (this.has(stamp)) return;
    this.#stamps.add(stamp);
    if (this.#stamps.size > keptMax) this.addUpTo(Math.max(...this.#stamps));
  }

  addUpTo(highest: number): void {
    this.#allUpTo = Math.max(this.#allUpTo, highest);
    for (const stamp of this.#stamps) if (stamp <= highest) this.#stamps.delete(stamp);
  }
}
