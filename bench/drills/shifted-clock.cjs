// Loaded into a gateway by hardware.ts. The wall clock of this one process is off by the milliseconds in the file
// `clock-offset` of its working directory. The monotonic clock is right, as after a step by NTP.

const { readFileSync } = require('node:fs');

const realNow = Date.now;
let offsetMs = 0;
setInterval(() => {
  const text = readFileSync('clock-offset', 'utf8');
  // The file is empty for a moment while it is written.
  if (text !== '') offsetMs = Number(text);
}, 100).unref();

Date.now = () => realNow() + offsetMs;
globalThis.Date = new Proxy(Date, {
  construct: (real, args, target) => Reflect.construct(real, args.length === 0 ? [Date.now()] : args, target),
});
