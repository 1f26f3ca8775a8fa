/** Frees a slot. Further calls do nothing. */
export type Release = () => void;

/** Bounds how much work runs at once. Slots are granted in the order in which they were requested. */
export class Slots {
  readonly #slotsMax: number;
  readonly #waiting = new Set<(release: Release) => void>();
  #taken = 0;

  constructor(slotsMax: number) {
    this.#slotsMax = slotsMax;
  }

  get taken(): number {
    return this.#taken;
  }

  get waiting(): number {
    return this.#waiting.size;
  }

  /** Takes a slot if one is free. */
  tryTake(): Release | undefined {
    return this.#taken < this.#slotsMax ? this.#grant() : undefined;
  }

  /** Waits for a slot. Resolves to undefined if one of the signals aborts first. */
  take(...signals: readonly AbortSignal[]): Promise<Release | undefined> {
    if (signals.some((signal) => signal.aborted)) return Promise.resolve(undefined);
    if (this.#taken < this.#slotsMax) return Promise.resolve(this.#grant());
    return new Promise((resolve) => {
      const end = (release: Release | undefined): void => {
        for (const signal of signals) signal.removeEventListener('abort', giveUp);
        this.#waiting.delete(end);
        resolve(release);
      };
      const giveUp = (): void => end(undefined);
      for (const signal of signals) signal.addEventListener('abort', giveUp);
      this.#waiting.add(end);
    });
  }

  /** Runs `work` in a slot: at once if one is free. Resolves to undefined if `signal` aborts before the work starts. */
  async run<T>(work: () => Promise<T>, signal?: AbortSignal): Promise<T | undefined> {
    const release = this.tryTake() ?? (await (signal === undefined ? this.take() : this.take(signal)));
    try {
      return release !== undefined && signal?.aborted !== true ? await work() : undefined;
    } finally {
      release?.();
    }
  }

  #grant(): Release {
    this.#taken += 1;
    let isReleased = false;
    return () => {
      if (isReleased) return;
      isReleased = true;
      this.#taken -= 1;
      // The slot is handed over directly, so that no newcomer overtakes those who wait.
      const [next] = this.#waiting;
      next?.(this.#grant());
    };
  }
}
