import type { Scheduler } from '../kernel/scheduler.ts';
import type { ReadView } from '../state/store.ts';

/** What both ends of a copy need of their gateway. */
export interface SharingPorts {
  readonly view: ReadView;
  readonly scheduler: Pick<Scheduler, 'run'>;
  readonly monoMs: () => number;
  /** Returns a function that cancels the timer. */
  readonly after: (ms: number, run: () => void) => () => void;
}

/** Lets tasks sleep until something happens. */
export class Wakeup {
  readonly #after: SharingPorts['after'];
  readonly #sleepers = new Set<() => void>();

  constructor({ after }: Pick<SharingPorts, 'after'>) {
    this.#after = after;
  }

  /** Resolves at the next `wake`, or after `ms`. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        this.#sleepers.delete(end);
        resolve();
      };
      const cancel = this.#after(ms, end);
      this.#sleepers.add(end);
    });
  }

  wake(): void {
    for (const end of this.#sleepers) end();
  }
}
