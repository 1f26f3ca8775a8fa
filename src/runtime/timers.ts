/** The event loop, as the runtime uses it. The simulator has one in virtual time. */
export interface Timers {
  /** Runs after the present round of I/O callbacks. */
  soon(run: () => void): void;
  /** Returns a function that cancels the timer. A timer does not keep the process alive. */
  after(ms: number, run: () => void): () => void;
}

export const nodeTimers: Timers = {
  soon: (run) => void setImmediate(run),
  after: (ms, run) => {
    const timer = setTimeout(run, ms).unref();
    return () => clearTimeout(timer);
  },
};
