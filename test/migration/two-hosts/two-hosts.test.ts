import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { scriptOf } from './script.ts';
import { Site } from './site.ts';
import { allowed, differences, viewOf } from './view.ts';

// Two hosts have the same files, and each has a Consul of its own. One is swapped and migrated. A seeded script does the same to both.
// `HOST_SEEDS=2,3,4 npx jest two-hosts.test` runs other seeds, several at a time.

const seeds = (process.env['HOST_SEEDS'] ?? '1').split(',').map(Number);
const settleMsMax = 45_000;

/** The differences that do not go away. */
async function lastingDifferences(plain: Site, swapped: Site, isFinal: boolean): Promise<readonly string[]> {
  for (const startMs = performance.now(); ;) {
    const waitedMs = performance.now() - startMs;
    await delay(100 + Math.min(waitedMs / 2, 900));
    const found = differences(...(await Promise.all([viewOf(plain, isFinal), viewOf(swapped, isFinal)])));
    if (found.length === 0 || waitedMs > settleMsMax) return found;
  }
}

async function firstDifference(seed: number, plain: Site, swapped: Site): Promise<string> {
  const done: string[] = [];
  for (const [name, run] of [['start', () => Promise.resolve()] as const, ...scriptOf(seed)]) {
    done.push(name);
    const atOnce = await Promise.all([run(plain), run(swapped)]).then(
      (both) => differences(...both, 'at once'),
      (error: unknown) => [String(error)],
    );
    const found =
      atOnce.length > 0 ? atOnce : await lastingDifferences(plain, swapped, done.includes('step to final'));
    if (found.length > 0) return [`after: ${done.join('; ')}`, ...found].join('\n');
  }
  return '';
}

test('each allowed difference is a row of the manual', () => {
  const manual = readFileSync('docs/light-agents.md', 'utf8');
  expect(Object.values(allowed).filter(({ row }) => !manual.includes(`\n| ${row} `))).toEqual([]);
});

describeRealConsul('two hosts with the same files', () => {
  test.concurrent.each(seeds)(
    'no program can tell which one is swapped: seed %d',
    async (seed) => {
      const [plain, swapped] = [new Site(), new Site()];
      try {
        await Promise.all([plain.start(false), swapped.start(true)]);
        expect(await firstDifference(seed, plain, swapped)).toBe('');
      } finally {
        await Promise.all([plain.stop(), swapped.stop()]);
      }
    },
    900_000,
  );
});
