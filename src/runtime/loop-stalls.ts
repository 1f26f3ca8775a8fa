/** What stalled the event loop, and for how long. */
export interface Stall {
  readonly what: string;
  readonly ms: number;
}

export interface LoopStallsOptions {
  readonly monoMs: () => number;
  /** Called for each stall of at least `longMs`. */
  readonly onLong: (stall: Stall) => void;
  readonly longMs: number;
}

/** `longest` covers the present period and the one before, so that no reader misses it. */
const periodMs = 10_000;

const unnamed = 'doing work in the background, freeing memory, or waiting for a processor';

/** Stalls without a name are noticed from about this length on. A shorter time would keep an idle gateway awake. */
const beatMs = 50;

/** A shorter part is not asked for its name. */
const partMsMin = 2;

const none: Stall = { what: 'nothing', ms: 0 };

/** Knows what stalls the event loop: while one piece of work runs, nobody else is served. */
export class LoopStalls {
  readonly #options: LoopStallsOptions;
  #depth = 0;
  /** How long named work has run since the last `beat`. */
  #namedMs = 0;
  /** The longest part of the work that is running. */
  #part = none;
  #periodBeganMs = 0;
  #longest = none;
  #longestBefore = none;

  constructor(options: LoopStallsOptions) {
    this.#options = options;
  }

  /** The longest stall of the last 10 to 20 seconds. */
  get longest(): Stall {
    this.#advancePeriod(this.#options.monoMs());
    return this.#longest.ms >= this.#longestBefore.ms ? this.#longest : this.#longestBefore;
  }

  /** Runs a piece of work, which may be a part of a longer one. `what` names it, where that is of interest. */
  during<T>(what: () => string, work: () => T): T {
    const { monoMs } = this.#options;
    const beganMs = monoMs();
    this.#depth += 1;
    try {
      return work();
    } finally {
      this.#depth -= 1;
      const now = monoMs();
      const ms = now - beganMs;
      if (this.#depth > 0) {
        if (ms > this.#part.ms && ms >= partMsMin) this.#part = { what: what(), ms };
      } else {
        this.#advancePeriod(now);
        this.#namedMs += ms;
        if (ms > this.#longest.ms || ms >= this.#options.longMs) this.#end(what, ms);
        this.#part = none;
      }
    }
  }

  /** Records that a timer fired `lateMs` late. The part that named work does not explain counts as a stall without a name. */
  beat(lateMs: number): void {
    this.#advancePeriod(this.#options.monoMs());
    if (lateMs > this.#namedMs) this.#end(() => unnamed, lateMs - this.#namedMs);
    this.#namedMs = 0;
  }

  #end(what: () => string, ms: number): void {
    // A part that took most of the time says more than the whole.
    const stall = { what: this.#part.ms > ms / 2 ? this.#part.what : what(), ms };
    if (ms > this.#longest.ms) this.#longest = stall;
    if (ms >= this.#options.longMs) this.#options.onLong(stall);
  }

  #advancePeriod(now: number): void {
    const periods = Math.floor((now - this.#periodBeganMs) / periodMs);
    if (periods === 0) return;
    this.#longestBefore = periods === 1 ? this.#longest : none;
    this.#longest = none;
    this.#periodBeganMs += periods * periodMs;
  }
}

/** Starts a timer whose lateness reveals stalls that no call of `during` has measured. Returns a function that stops it. */
export function startBeats(stalls: LoopStalls): () => void {
  let lastMs: number | undefined;
  const timer = setInterval(() => {
    const nowMs = performance.now();
    stalls.beat(nowMs - (lastMs ?? nowMs) - beatMs);
    lastMs = nowMs;
  }, beatMs).unref();
  return () => clearInterval(timer);
}
