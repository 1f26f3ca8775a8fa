import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { firstDifference, seeds } from './compare.ts';
import { scriptOf } from './script.ts';
import { Site } from './site.ts';
import { allowed, skippedEvents, viewOf } from './view.ts';

// Two hosts have the same files, and each has a Consul of its own. One is swapped and migrated. A seeded script does the same to both.
// `HOST_SEEDS=2,3,4 npx jest two-hosts.test` runs other seeds, several at a time.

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
        expect(
          await firstDifference(scriptOf(seed), [plain, swapped], (site, done) =>
            viewOf(site, done.includes('step to final')),
          ),
        ).toBe('');
        expect(skippedEvents(swapped)).toEqual([]);
      } finally {
        await Promise.all([plain.stop(), swapped.stop()]);
      }
    },
    900_000,
  );
});
