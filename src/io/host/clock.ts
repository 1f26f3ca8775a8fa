import type { Instant } from '../../kernel/instant.ts';
import { makeClock, type Clock } from '../../kernel/clock.ts';

let lastMs = 0;
let lastUs = 0;

/** Microseconds since the epoch by the system's wall clock, which may jump. */
export function wallClockUs(): number {
  const now = Date.now();
  // `Date.now` has whole milliseconds only: counting the calls within one makes readings differ.
  lastUs = now === lastMs ? Math.min(lastUs + 1, 999) : 0;
  lastMs = now;
  return now * 1000 + lastUs;
}

/** Reads both clocks. */
export function instant(): Instant {
  return { wallUs: wallClockUs(), monoMs: performance.now() };
}

/** The clock of a process that is no member of a fleet. Its timers keep the process alive. */
export const systemClock: Clock = makeClock({
  monoMs: () => performance.now(),
  fleetMs: () => Date.now(),
  after: (ms, run) => {
    const timer = setTimeout(run, ms);
    return () => clearTimeout(timer);
  },
});
