import { setTimeout as delay } from 'node:timers/promises';
import type { Action } from './script.ts';
import type { Site } from './site.ts';
import { differences } from './view.ts';

export const seeds = (process.env['HOST_SEEDS'] ?? '1').split(',').map(Number);
const settleMsMax = 45_000;

/** The differences that do not go away. */
async function lastingDifferences(
  views: () => Promise<readonly [object, object]>,
): Promise<readonly string[]> {
  for (const startMs = performance.now(); ;) {
    const waitedMs = performance.now() - startMs;
    await delay(100 + Math.min(waitedMs / 2, 900));
    const found = differences(...(await views()));
    if (found.length === 0 || waitedMs > settleMsMax) return found;
  }
}

/** Runs the script at both sites. `view` gets the names of the actions so far. Empty: the sites have not differed. */
export async function firstDifference<S extends Site>(
  script: readonly Action<S>[],
  [plain, swapped]: readonly [S, S],
  view: (site: S, done: readonly string[]) => Promise<object>,
): Promise<string> {
  const done: string[] = [];
  for (const [name, run] of [['start', () => Promise.resolve()] as const, ...script]) {
    done.push(name);
    const atOnce = await Promise.all([run(plain), run(swapped)]).then(
      (both) => differences(...both, 'at once'),
      (error: unknown) => [String(error)],
    );
    const found =
      atOnce.length > 0
        ? atOnce
        : await lastingDifferences(() => Promise.all([view(plain, done), view(swapped, done)]));
    if (found.length > 0) return [`after: ${done.join('; ')}`, ...found].join('\n');
  }
  return '';
}
