import type { SessionTimers } from '../state/sessions/timers.ts';
import type { ReadView } from '../state/store.ts';
import type { DriveLoop } from './drive-loop.ts';

export interface SessionExpiryOptions {
  readonly timers: SessionTimers;
  readonly loop: DriveLoop;
  readonly view: ReadView;
  readonly nowMs: () => number;
}

/** Longest delay of a timer. A later time is reached in several steps. */
const delayMsMax = 60 * 60 * 1000;

const retryMs = 1000;

/** Destroys sessions whose TTL has passed: runs `SessionTimers` on a real timer. */
export class SessionExpiry {
  readonly #options: SessionExpiryOptions;
  #timer: NodeJS.Timeout | undefined;
  #armedForMs = Infinity;

  constructor(options: SessionExpiryOptions) {
    this.#options = options;
  }

  start(): void {
    const { timers, loop, view, nowMs } = this.#options;
    timers.restore(view, nowMs());
    loop.onCommit((touched) => {
      timers.onCommit(touched, view, nowMs());
      this.#arm();
    });
    this.#arm();
  }

  stop(): void {
    clearTimeout(this.#timer);
  }

  #arm(): void {
    const dueMs = this.#options.timers.nextDueMs;
    if (dueMs === undefined || dueMs >= this.#armedForMs) return;
    clearTimeout(this.#timer);
    this.#armedForMs = dueMs;
    const delayMs = Math.min(Math.max(dueMs - this.#options.nowMs(), 0), delayMsMax);
    this.#timer = setTimeout(() => this.#fire(), delayMs);
    this.#timer.unref();
  }

  #fire(): void {
    const { timers, nowMs } = this.#options;
    this.#armedForMs = Infinity;
    for (const id of timers.due(nowMs())) this.#destroy(id);
    this.#arm();
  }

  /** A gateway that has just started holds the command for a while, and may then refuse it. */
  #destroy(id: string): void {
    this.#options.loop.propose({ kind: 'session-destroy', id, isExpiry: true }, ({ kind }) => {
      if (kind === 'not-owned') setTimeout(() => this.#destroy(id), retryMs).unref();
    });
  }
}
