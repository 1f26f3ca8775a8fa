interface Scheduled {
  readonly atMs: number;
  readonly order: number;
  readonly run: () => void;
}

/** Planned events, in the order of their times; those with the same time in the order of planning. A binary heap. */
export class EventQueue {
  readonly #heap: Scheduled[] = [];
  #order = 0;
  #nowMs = 0;
  #count = 0;

  get nowMs(): number {
    return this.#nowMs;
  }

  /** How many events have happened. */
  get happened(): number {
    return this.#count;
  }

  /** Plans an event. One in the past happens now, after those that are planned for now. */
  at(atMs: number, run: () => void): void {
    const heap = this.#heap;
    const event: Scheduled = { atMs: Math.max(atMs, this.#nowMs), order: this.#order++, run };
    let i = heap.length;
    heap.push(event);
    while (i > 0) {
      const above = (i - 1) >> 1;
      const parent = heap[above] as Scheduled;
      if (!isBefore(event, parent)) break;
      heap[i] = parent;
      i = above;
    }
    heap[i] = event;
  }

  after(delayMs: number, run: () => void): void {
    this.at(this.#nowMs + delayMs, run);
  }

  /** Runs all events that are planned up to a time, and advances to it. */
  runUntil(untilMs: number): void {
    while (this.#runNext(untilMs));
    this.#nowMs = Math.max(this.#nowMs, untilMs);
  }

  /** As `runUntil`, and waits after each event until `settled` resolves. It answers undefined where nothing is to be waited for. */
  async runUntilSettled(untilMs: number, settled: () => Promise<void> | undefined): Promise<void> {
    while (this.#runNext(untilMs)) {
      const quiet = settled();
      if (quiet !== undefined) await quiet;
    }
    this.#nowMs = Math.max(this.#nowMs, untilMs);
  }

  #runNext(untilMs: number): boolean {
    const next = this.#heap[0];
    if (next === undefined || next.atMs > untilMs) return false;
    this.#removeFirst();
    this.#nowMs = next.atMs;
    this.#count += 1;
    next.run();
    return true;
  }

  #removeFirst(): void {
    const heap = this.#heap;
    const last = heap.pop() as Scheduled;
    const size = heap.length;
    if (size === 0) return;
    let i = 0;
    for (;;) {
      let child = 2 * i + 1;
      if (child >= size) break;
      if (child + 1 < size && isBefore(heap[child + 1] as Scheduled, heap[child] as Scheduled)) child += 1;
      const least = heap[child] as Scheduled;
      if (!isBefore(least, last)) break;
      heap[i] = least;
      i = child;
    }
    heap[i] = last;
  }
}

function isBefore(a: Scheduled, b: Scheduled): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order);
}
