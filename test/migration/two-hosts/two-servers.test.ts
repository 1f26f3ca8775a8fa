import { expect, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { firstDifference, seeds } from './compare.ts';
import { serverScriptOf } from './script.ts';
import { ServerSite } from './server-site.ts';
import { serverViewOf, skippedEvents } from './view.ts';

describeRealConsul('two servers with the same files', () => {
  test.concurrent.each(seeds)(
    'each handler gets each event once, although one server is migrated in place: seed %d',
    async (seed) => {
      const [plain, swapped] = [new ServerSite(), new ServerSite()];
      try {
        await Promise.all([plain.start(false), swapped.start(true)]);
        expect(await firstDifference(serverScriptOf(seed), [plain, swapped], serverViewOf)).toBe('');
        expect(skippedEvents(swapped)).toEqual([]);
      } finally {
        await Promise.all([plain.stop(), swapped.stop()]);
      }
    },
    900_000,
  );
});
