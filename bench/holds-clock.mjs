// Loaded into a gateway by holds.ts. With SIGWINCH the 15 minutes pass for which the gateway keeps tombstones: its monotonic clock
// jumps, and what it does once a minute is done before and after that.

const minuteMs = 60_000;
const everyMinute = [];
const { setInterval } = globalThis;

globalThis.setInterval = (work, ms, ...more) => {
  if (ms === minuteMs) everyMinute.push(work);
  return setInterval(work, ms, ...more);
};

process.once('SIGWINCH', () => {
  for (const work of everyMinute) work();
  const now = performance.now.bind(performance);
  performance.now = () => now() + 15 * minuteMs;
  for (const work of everyMinute) work();
});
