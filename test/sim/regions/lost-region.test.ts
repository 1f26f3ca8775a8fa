import { afterEach, expect, jest, test } from '@jest/globals';
import { FencedDeletions } from '../../../src/node/replica/fenced-deletions.ts';
import { PushPullScheduler } from '../../../src/swim/push-pull-scheduler.ts';
import { playLostRegion } from '../lib/lost-region.ts';

/** `SEEDS=200 npx jest test/sim/regions/lost-region` runs the first 200 instead. */
const seeds = process.env['SEEDS']
  ? Array.from({ length: Number(process.env['SEEDS']) }, (_, i) => String(i + 1))
  : ['1', '6', '7', '8'];

afterEach(() => void jest.restoreAllMocks());

test.each(seeds)(
  'seed %s: a lost region returns to one fleet, with one holder of each lock, and each write present or a conflict',
  async (seed) => {
    expect(await playLostRegion(seed)).toEqual([]);
  },
  120_000,
);

test('without a comparison with senders that count as gone, the regions stay apart', async () => {
  jest.spyOn(PushPullScheduler.prototype, 'compareWith').mockReturnValue();
  expect(await playLostRegion('6')).toContain('the fleet is not one after a minute');
}, 120_000);

test('if collected deletions are not judged by the fences, the new owner loses keys', async () => {
  jest.spyOn(FencedDeletions.prototype, 'of').mockReturnValue(undefined);
  expect(await playLostRegion('1')).toContainEqual(
    expect.stringContaining('is deleted, and its owner has before'),
  );
}, 120_000);
