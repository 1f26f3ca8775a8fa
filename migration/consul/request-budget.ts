import { TokenBucket } from '../../src/kernel/token-bucket.ts';
import type { Clock } from '../../src/kernel/clock.ts';

/**
 * - `step`: a step of the migration waits for the request, possibly while writes are paused;
 * - `replication`: any other request of the migration itself, blocking queries included;
 * - `background`: comparisons for the report.
 */
export type BudgetQueue = 'step' | 'replication' | 'background';

/** Unused requests are saved for this long, which makes up for timers that fire late. */
const savedSeconds = 0.05;
const burstMin = 2;
const replicationPerComparison = 3;

/** The gap between requests while Consul limits its rate: it doubles with each refusal, and halves after each calm period. */
const [gapMsMin, gapMsMax, calmMs] = [25, 1000, 30_000];
/** Requests that were sent together are refused together, and count as one refusal. */
const sameRefusalMs = 250;

/**
 * Enforces `migration.limits.requests_per_second`. Requests of steps go first. While both other queues wait, comparisons get
 * every fourth request: they must end, but clients read what replication has stored.
 */
export class RequestBudget {
  readonly perSecond: number;
  readonly #clock: Clock;
  readonly #bucket: TokenBucket;
  readonly #queues: Readonly<Record<BudgetQueue, Set<() => void>>> = {
    step: new Set(),
    replication: new Set(),
    background: new Set(),
  };
  /** The waiting requests of replication that were granted since the last one of a comparison. */
  #sinceComparison = 0;
  #isServing = false;
  #refused = { atMs: -Infinity, gapMs: 0 };
  #nextSendMs = 0;

  constructor({ clock }: { readonly clock: Clock }, perSecond: number) {
    this.perSecond = perSecond;
    this.#clock = clock;
    this.#bucket = new TokenBucket(perSecond, Math.max(burstMin, perSecond * savedSeconds), clock.monoMs());
  }

  /**
   * To be called when Consul refuses a request for its rate limit. That limit is shared with clients, whose renewals must not
   * fail, so requests that no step waits for slow down.
   */
  yieldToClients(): void {
    const atMs = this.#clock.monoMs();
    if (atMs - this.#refused.atMs < sameRefusalMs) return;
    this.#refused = { atMs, gapMs: Math.min(Math.max(2 * this.#gapMs, gapMsMin), gapMsMax) };
  }

  get #gapMs(): number {
    const { atMs, gapMs } = this.#refused;
    const now = gapMs === 0 ? 0 : gapMs / 2 ** Math.floor((this.#clock.monoMs() - atMs) / calmMs);
    return now < gapMsMin ? 0 : now;
  }

  /** Resolves when one request may be sent, or when the signal aborts. Undefined: it may be sent now. */
  take(queue: BudgetQueue, signal: AbortSignal | undefined): Promise<void> | undefined {
    const gapMs = queue === 'step' ? 0 : this.#gapMs;
    if (gapMs === 0) return this.#inQueue(queue, signal);
    const waitMs = Math.max(0, this.#nextSendMs - this.#clock.monoMs());
    this.#nextSendMs = this.#clock.monoMs() + waitMs + gapMs;
    return this.#clock.sleep(waitMs, signal).then(() => this.#inQueue(queue, signal));
  }

  #inQueue(queue: BudgetQueue, signal: AbortSignal | undefined): Promise<void> | undefined {
    if (signal?.aborted === true) return undefined;
    if (!this.#isServing && this.#bucket.tryTake(1, this.#clock.monoMs())) return undefined;
    return new Promise((resolve) => {
      const end = (): void => {
        this.#queues[queue].delete(end);
        signal?.removeEventListener('abort', end);
        resolve();
      };
      signal?.addEventListener('abort', end, { once: true });
      this.#queues[queue].add(end);
      if (!this.#isServing) void this.#serve();
    });
  }

  async #serve(): Promise<void> {
    this.#isServing = true;
    for (;;) {
      const next = this.#sinceComparison < replicationPerComparison ? 'replication' : 'background';
      const queue = (['step', next, 'replication', 'background'] as const).find(
        (name) => this.#queues[name].size > 0,
      );
      if (queue === undefined) break;
      if (!this.#bucket.tryTake(1, this.#clock.monoMs())) {
        await this.#clock.sleep(this.#bucket.waitMs(this.#clock.monoMs()));
        continue;
      }
      if (queue !== 'step') this.#sinceComparison = queue === 'background' ? 0 : this.#sinceComparison + 1;
      const [grant] = this.#queues[queue];
      grant?.();
    }
    this.#isServing = false;
  }
}
