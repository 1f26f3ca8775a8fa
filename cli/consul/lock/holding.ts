/** A lock as `lock` uses it, held by one or by several at once. */
export interface Lock {
  /** Waits until the lock is held; false where `signal` ended the waiting, or the time was over. */
  acquire(limits: AcquireLimits): Promise<boolean>;
  /** Ends when somebody took the lock away, or when it cannot be known any more whether it is held. */
  lost(): Promise<void>;
  release(): Promise<void>;
  /** Removes the entries; false where others use them. */
  cleanUp(): Promise<boolean>;
}

export interface AcquireLimits {
  /** Undefined: as long as it takes. */
  readonly waitMsMax: number | undefined;
  readonly signal: AbortSignal;
}

export interface LockOptions {
  readonly prefix: string;
  readonly sessionName: string;
  readonly monitorRetries: number;
}

/** How long one question waits for a change. */
export const waitMs = 15_000;

/** Between attempts while nobody holds the lock, and the server still delays the next holder. */
export const lockDelayMs = 5000;

/** Time that is left of a limit. */
export class Deadline {
  readonly #endsAt: number;

  constructor(ms: number | undefined) {
    this.#endsAt = ms === undefined ? Number.POSITIVE_INFINITY : performance.now() + ms;
  }

  get leftMs(): number {
    return Math.max(0, this.#endsAt - performance.now());
  }

  get isOver(): boolean {
    return this.leftMs === 0;
  }
}
