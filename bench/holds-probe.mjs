// Loaded into a gateway by probe.ts. It times every round of the event loop, to about a millisecond, and prints the longest ones
// since the last SIGUSR2 with the next.

import { openSync, readSync, writeSync } from 'node:fs';
import { PerformanceObserver } from 'node:perf_hooks';

/** `holds-clock.mjs` replaces it. */
const nowMs = performance.now.bind(performance);
const schedule = openSync('/proc/self/schedstat', 'r');
const text = Buffer.alloc(128);
/** For how long the main thread has waited for a processor so far. */
const queuedMs = () =>
  text.toString('latin1', 0, readSync(schedule, text, 0, text.length, 0)).split(' ')[1] / 1e6;

let rounds = [];
/** @type {{ startTime: number, duration: number }[]} */
let pauses = [];
let last;

function timeRound() {
  const now = { atMs: nowMs(), queuedMs: queuedMs() };
  if (last !== undefined && now.atMs - last.atMs > 1.5) {
    rounds.push({ fromMs: last.atMs, toMs: now.atMs, queuedMs: now.queuedMs - last.queuedMs });
  }
  last = now;
}

function tell() {
  let [heldMs, ownMs] = [0, 0];
  for (const round of rounds) {
    const ms = round.toMs - round.fromMs;
    heldMs = Math.max(heldMs, ms);
    if (ms <= ownMs) continue;
    const within = pauses.filter(({ startTime }) => startTime >= round.fromMs && startTime < round.toMs);
    // The two may overlap, so only the longer one is taken off.
    const otherMs = Math.max(
      round.queuedMs,
      within.reduce((sum, { duration }) => sum + duration, 0),
    );
    ownMs = Math.max(ownMs, ms - otherMs);
  }
  writeSync(1, `holds ${JSON.stringify({ heldMs, ownMs })}\n`);
  [rounds, pauses] = [[], []];
  last = undefined;
}

new PerformanceObserver((list) => {
  for (const { startTime, duration } of list.getEntries()) pauses.push({ startTime, duration });
}).observe({ entryTypes: ['gc'] });

setInterval(timeRound, 1).unref();
// Later, so that the observer has the last pauses.
process.on('SIGUSR2', () => setTimeout(tell, 5));
