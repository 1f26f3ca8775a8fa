import { AsyncLocalStorage } from 'node:async_hooks';
import type { EventQueue } from './event-queue.ts';
import type { SimGateway } from './gateway.ts';
import type { Rng } from './rng.ts';

/** One run of a gateway's process. */
export interface Life {
  readonly gateway: SimGateway;
  readonly run: number;
  readonly rng: Rng;
}

const real = {
  setTimeout: globalThis.setTimeout,
  clearTimeout: globalThis.clearTimeout,
  setInterval: globalThis.setInterval,
  clearInterval: globalThis.clearInterval,
  setImmediate: globalThis.setImmediate,
  now: Date.now,
  monoMs: performance.now.bind(performance),
  utilization: performance.eventLoopUtilization.bind(performance),
};

/** A timer of the simulation, with as much of Node's as the gateway uses. */
class SimTimer {
  isOver = false;
  unref(): this {
    return this;
  }
  ref(): this {
    return this;
  }
}

/**
 * Runs code that uses timers, clocks and promises in the time of an event queue. The code of a gateway is told apart by where it
 * was begun: it ends with its process, and stands still while the process does. All other code has the machine's own time.
 */
export class VirtualTime {
  readonly #queue: EventQueue;
  readonly #lives = new AsyncLocalStorage<Life>();
  /** Something may have been set going since all was quiet. */
  #isStirred = false;
  #immediates = 0;

  constructor(queue: EventQueue) {
    this.#queue = queue;
  }

  /** Runs code of a gateway's process. Does nothing once that has ended. */
  run(life: Life, work: () => unknown): void {
    if (life.gateway.run !== life.run) return;
    this.#isStirred = true;
    this.#lives.run(life, work);
  }

  /** Says that a promise outside the gateways' processes has been settled. */
  stir(): void {
    this.#isStirred = true;
  }

  /** Resolves once no promise waits for anything but time and messages. Undefined: that is so already. */
  settled(): Promise<void> | undefined {
    return this.#isStirred ? this.#settle() : undefined;
  }

  /**
   * Replaces the timers and clocks of the program, and returns a function that puts them back. Only simulated processes notice:
   * all test files of a worker share `performance`, and a test that has timed out puts nothing back.
   */
  install(): () => void {
    const lives = this.#lives;
    const later = (life: Life, ms: number, isRepeated: boolean, work: () => void): SimTimer => {
      const timer = new SimTimer();
      const due = (): void => {
        if (timer.isOver || life.gateway.run !== life.run) return;
        const { pausedUntilMs } = life.gateway;
        if (pausedUntilMs > this.#queue.nowMs) return this.#queue.at(pausedUntilMs, due);
        if (isRepeated) this.#queue.after(Math.max(1, ms), due);
        else timer.isOver = true;
        return this.run(life, work);
      };
      this.#queue.after(Math.max(isRepeated ? 1 : 0, ms || 0), due);
      return timer;
    };
    const timers =
      (isRepeated: boolean, otherwise: typeof setTimeout | typeof setInterval) =>
      (work: (...args: readonly unknown[]) => void, ms = 0, ...args: readonly unknown[]): unknown => {
        const life = lives.getStore();
        return life === undefined
          ? otherwise(work, ms, ...args)
          : later(life, ms, isRepeated, () => work(...args));
      };
    const clear =
      (otherwise: typeof clearTimeout) =>
      (timer: unknown): void => {
        if (timer instanceof SimTimer) timer.isOver = true;
        else otherwise(timer as NodeJS.Timeout);
      };
    const clock = (): ReturnType<SimGateway['clock']['read']> | undefined => {
      const life = lives.getStore();
      return life?.gateway.clock.read(this.#queue.nowMs);
    };
    Object.assign(globalThis, {
      setTimeout: timers(false, real.setTimeout),
      clearTimeout: clear(real.clearTimeout),
      setInterval: timers(true, real.setInterval),
      clearInterval: clear(real.clearInterval),
      setImmediate: (work: (...args: readonly unknown[]) => void, ...args: readonly unknown[]): unknown => {
        if (lives.getStore() === undefined) return real.setImmediate(work, ...args);
        this.#immediates += 1;
        return real.setImmediate(() => {
          this.#immediates -= 1;
          work(...args);
        });
      },
    });
    Date.now = () => {
      const now = clock();
      return now === undefined ? real.now() : Math.floor(now.wallUs / 1000);
    };
    performance.now = () => clock()?.monoMs ?? real.monoMs();
    // Shadow reads slow down under load. In virtual time work takes no time, and the real load would make runs differ.
    performance.eventLoopUtilization = (...readings) =>
      lives.getStore() === undefined ? real.utilization(...readings) : { idle: 1, active: 0, utilization: 0 };
    return () => {
      const { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate } = real;
      Object.assign(globalThis, { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate });
      // Every storage that stays enabled makes all later promises slower.
      lives.disable();
      Date.now = real.now;
      performance.now = real.monoMs;
      performance.eventLoopUtilization = real.utilization;
    };
  }

  async #settle(): Promise<void> {
    while (this.#isStirred || this.#immediates > 0) {
      this.#isStirred = false;
      await new Promise((resolve) => real.setImmediate(resolve));
    }
  }
}
