import { setMaxListeners } from 'node:events';
import { Slots } from '../../../../src/kernel/slots.ts';
import { TokenBucket } from '../../../../src/kernel/token-bucket.ts';

export interface BackgroundQueueOptions {
  /** How much work runs at once. */
  readonly concurrencyMax: number;
  /** Requests to Consul. */
  readonly perSecondMax: number;
  /** How much work may wait. */
  readonly queueMax: number;
  readonly monoMs: () => number;
  readonly sleep: (ms: number, signal: AbortSignal) => Promise<void>;
}

/** Runs shadow work beside what clients ask for, within bounds. */
export class BackgroundQueue {
  readonly #options: BackgroundQueueOptions;
  readonly #stopping = new AbortController();
  readonly #slots: Slots;
  readonly #bucket: TokenBucket;
  readonly #unfinished = new Set<Promise<void>>();

  constructor(options: BackgroundQueueOptions) {
    // Each difference that waits for its next look listens to the signal.
    setMaxListeners(0, this.#stopping.signal);
    this.#options = options;
    const { concurrencyMax, perSecondMax, monoMs } = options;
    this.#slots = new Slots(concurrencyMax);
    this.#bucket = new TokenBucket(Math.max(0.1, perSecondMax), concurrencyMax, monoMs());
  }

  get signal(): AbortSignal {
    return this.#stopping.signal;
  }

  get waiting(): number {
    return this.#slots.waiting;
  }

  get isFull(): boolean {
    return this.waiting >= this.#options.queueMax;
  }

  /** False: there is no room, or the queue has stopped. Work must not reject. */
  offer(work: () => Promise<void>): boolean {
    if (this.#stopping.signal.aborted || this.isFull) return false;
    const run: Promise<void> = this.#slots.run(work, this.signal).finally(() => this.#unfinished.delete(run));
    this.#unfinished.add(run);
    return true;
  }

  /** Resolves when the next request to Consul may be made. */
  async untilAllowed(): Promise<void> {
    const waitMs = this.#bucket.reserve(this.#options.monoMs());
    if (waitMs > 0) await this.#options.sleep(waitMs, this.signal);
  }

  /** Resolves when nothing waits or runs. */
  async idle(): Promise<void> {
    while (this.#unfinished.size > 0) await Promise.all(this.#unfinished);
  }

  /** Drops the work that waits, aborts `signal`, and resolves when the work that runs has ended. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.idle();
  }
}
