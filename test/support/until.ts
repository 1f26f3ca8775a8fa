import { setTimeout as sleep } from 'node:timers/promises';

/**
 * Resolves once the condition holds. Rejects with its source text if it does not within `msMax`. It looks less often the longer
 * it has waited, which leaves the processor to what it waits for.
 */
export async function until(condition: () => boolean | Promise<boolean>, msMax = 60_000): Promise<void> {
  const startMs = performance.now();
  while (!(await condition())) {
    const waitedMs = performance.now() - startMs;
    if (waitedMs > msMax) throw new Error(`not within ${msMax} ms: ${String(condition)}`);
    await sleep(Math.min(100, 5 + waitedMs / 20));
  }
}
