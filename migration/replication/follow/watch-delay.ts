/** At two readings a second, this covers more than a minute. */
const seenMax = 256;

/**
 * Measures how late watches respond, for example behind a proxy that holds them back. A watch that reports index 90 is 6 s late if
 * the table index had reached 90 that long before. Silent watches are then taken to be as late.
 */
export class WatchDelay {
  /** When each table index was first seen, ascending. */
  #seen: { readonly index: number; readonly atMs: number }[] = [];
  #last = { delayMs: 0, atMs: 0 };

  sawIndex(index: number, atMs: number): void {
    const before = this.#seen.at(-1)?.index ?? 0;
    if (index < before) this.#seen = [];
    if (index !== before && this.#seen.push({ index, atMs }) > seenMax) this.#seen.shift();
  }

  /** A watch was woken by the change with this index. */
  woke(index: number, sentMs: number, atMs: number): void {
    const knownMs = this.#seen.find((seen) => seen.index >= index)?.atMs ?? atMs;
    this.#last = { delayMs: Math.max(0, atMs - Math.max(knownMs, sentMs)), atMs };
  }

  /** A measurement holds until the next one, and at most for twice its length. */
  delayMs(nowMs: number): number {
    const { delayMs, atMs } = this.#last;
    return nowMs - atMs < 2 * delayMs ? delayMs : 0;
  }
}
