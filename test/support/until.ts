import { setTimeout as sleep } from 'node:timers/promises';

/** Resolves once the condition holds. Rejects with its source text if it does not within `msMax`. */
export async function until(condition: () => boolean | Promise<boolean>, msMax = 60_000): Promise<void> {
  const endMs = performance.now() + msMax;
  while (!(await condition())) {
    if (performance.now() > endMs) throw new Error(`not within ${msMax} ms: ${String(condition)}`);
    await sleep(5);
  }
}
