/**
 * Runs some work, and finds the longest time between two turns of the event loop. It counts this thread's CPU time, which other
 * programs on the machine hardly change.
 */
export async function longestStall<T>(work: () => T | Promise<T>): Promise<{ stallMs: number; value: T }> {
  let [lastMs, stallMs] = [cpuMs(), 0];
  const note = (): void => {
    const nowMs = cpuMs();
    [lastMs, stallMs] = [nowMs, Math.max(stallMs, nowMs - lastMs)];
  };
  const timer = setInterval(note, 1);
  try {
    const value = await work();
    note();
    return { stallMs, value };
  } finally {
    clearInterval(timer);
  }
}

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
