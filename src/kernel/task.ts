import { errorText } from './error-text.ts';
import type { Clock } from './clock.ts';

export interface TaskOptions {
  /**
   * Does the work once, and resolves to how many milliseconds the task then sleeps. Infinity: until it is woken. `woken` aborts
   * at a wake-up or a stop, so that a round can give up a blocking query.
   */
  readonly round: (stopped: AbortSignal, woken: AbortSignal) => Promise<number>;
  /** How long the task sleeps after a round that rejected. A function is told how many rounds in a row had failed before. */
  readonly retryMs: number | ((failures: number) => number);
  /** Is called when a round fails for another reason than the round before it. */
  readonly onProblem?: (problem: string) => void;
}

/** Background work in rounds, one at a time. A wake-up during a round causes another round. */
export class Task {
  /** Why the last round failed. Undefined: it succeeded. */
  problem: string | undefined;
  readonly #clock: Clock;
  readonly #options: TaskOptions;
  #stopping = new AbortController();
  #woken = new AbortController();
  #running: Promise<void> | undefined;

  constructor(clock: Clock, options: TaskOptions) {
    this.#clock = clock;
    this.#options = options;
  }

  readonly start = (): void => {
    this.#stopping = new AbortController();
    this.#running = this.#run(this.#stopping.signal);
  };

  /** In place of `start` and `stop`: runs until the signal aborts, and resolves when the last round has ended. */
  async runUntil(signal: AbortSignal): Promise<void> {
    signal.addEventListener('abort', this.wake, { once: true });
    await this.#run(signal);
  }

  /** Ends the present or the next sleep. */
  readonly wake = (): void => this.#woken.abort();

  /** Resolves when the present round has ended. */
  readonly stop = async (): Promise<void> => {
    this.#stopping.abort();
    this.wake();
    await this.#running;
  };

  async #run(signal: AbortSignal): Promise<void> {
    const { round, retryMs, onProblem } = this.#options;
    let failures = 0;
    while (!signal.aborted) {
      this.#woken = new AbortController();
      let sleepMs: number;
      try {
        sleepMs = await round(signal, this.#woken.signal);
        failures = 0;
        this.problem = undefined;
      } catch (error) {
        const problem = errorText(error);
        if (problem !== this.problem && !signal.aborted) onProblem?.(problem);
        this.problem = problem;
        sleepMs = typeof retryMs === 'number' ? retryMs : retryMs(failures);
        failures += 1;
      }
      if (sleepMs === Infinity) await untilAborted(this.#woken.signal);
      else if (sleepMs > 0) await this.#clock.sleep(sleepMs, this.#woken.signal);
    }
  }
}

function untilAborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener('abort', () => resolve(), { once: true });
  });
}
