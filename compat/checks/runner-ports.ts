/** The clock, timers and randomness of the runner. Tests pass their own. */
export interface RunnerPorts {
  /** A monotonic clock in milliseconds. */
  monoMs(): number;
  /**
   * Calls `call` once after a delay. Returns a function that cancels it. The timer must not keep the process alive.
   */
  setTimer(afterMs: number, call: () => void): () => void;
  /** A number in [0, 1). */
  random(): number;
}

/** Longest delay of setTimeout. With a longer one it fires at once. */
const timeoutMsMax = 2 ** 31 - 1;

export const systemPorts: RunnerPorts = {
  monoMs: () => performance.now(),
  setTimer: (afterMs, call) => {
    const endMs = performance.now() + afterMs;
    let timer: NodeJS.Timeout;
    const arm = (): void => {
      const leftMs = endMs - performance.now();
      timer = leftMs > timeoutMsMax ? setTimeout(arm, timeoutMsMax) : setTimeout(call, Math.max(0, leftMs));
      timer.unref();
    };
    arm();
    return () => clearTimeout(timer);
  },
  random: Math.random,
};
