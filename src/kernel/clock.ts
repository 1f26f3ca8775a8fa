/** Time for all code outside the machine. A gateway has one clock, which its composition root hands to its parts. */
export interface Clock {
  /** For durations and deadlines. It never steps, and means nothing in another process. */
  readonly monoMs: () => number;
  /**
   * Milliseconds since the epoch, for times that are stored, shown or compared between gateways. The fleet outvotes a wrong wall
   * clock, so this time can step. A command or a light agent has only its own wall clock.
   */
  readonly fleetMs: () => number;
  /** Returns a function that cancels the timer. */
  readonly after: (ms: number, run: () => void) => () => void;
  /** Resolves after `ms`, or at once when the signal aborts. Never rejects. */
  readonly sleep: (ms: number, signal?: AbortSignal) => Promise<void>;
}

export function makeClock({ monoMs, fleetMs, after }: Omit<Clock, 'sleep'>): Clock {
  const sleep: Clock['sleep'] = (ms, signal) =>
    new Promise((resolve) => {
      if (signal?.aborted === true) {
        resolve();
        return;
      }
      const finish = (): void => {
        cancel();
        signal?.removeEventListener('abort', finish);
        resolve();
      };
      const cancel = after(ms, finish);
      signal?.addEventListener('abort', finish, { once: true });
    });
  return { monoMs, fleetMs, after, sleep };
}

/** Resolves to the result of `work`, or to undefined after `ms`. The work is not cancelled. */
export function inTime<T>(clock: Pick<Clock, 'after'>, ms: number, work: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(ms, () => resolve(undefined));
    void work.then(resolve, reject).finally(cancel);
  });
}

const pollMs = 10;

/** Resolves to true once the condition holds, or to false after `waitMs`. */
export async function until(clock: Clock, condition: () => boolean, waitMs: number): Promise<boolean> {
  const dueMs = clock.monoMs() + waitMs;
  while (!condition()) {
    if (clock.monoMs() >= dueMs) return false;
    await clock.sleep(pollMs);
  }
  return true;
}
