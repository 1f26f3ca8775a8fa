import { Scheduler } from '../kernel/scheduler.ts';

/** The scheduler of this process. There is one, as there is one event loop. Code without I/O gets it as an argument. */
export const scheduler = new Scheduler({
  monoMs: () => performance.now(),
  defer: (callback) => setImmediate(callback),
});
