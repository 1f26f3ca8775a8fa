// Loaded into agents with --require. Both clocks move on by the milliseconds in the file that SKIPPED_MS_FILE names, and
// housekeeping runs every second instead of every minute.

const { readFileSync } = require('node:fs');

const [wallMs, monoMs, every] = [Date.now, performance.now.bind(performance), setInterval];
let skippedMs = 0;

function look() {
  // The file is empty for a moment while it is written.
  skippedMs = Math.max(skippedMs, Number(readFileSync(process.env.SKIPPED_MS_FILE, 'utf8')));
}
look();
every(look, 100).unref();

Date.now = () => wallMs() + skippedMs;
performance.now = () => monoMs() + skippedMs;
globalThis.setInterval = (work, ms, ...rest) => every(work, ms === 60_000 ? 1000 : ms, ...rest);
