import { afterEach, expect, jest, test } from '@jest/globals';
import { PartLoop } from '../../../../migration/replication/follow/part-loop.ts';
import { LeafPart } from '../../../../migration/replication/keys/leaf-part.ts';
import { until } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

const all = new Mirrored();
afterEach(async () => {
  jest.restoreAllMocks();
  await all.stop();
});

test('neither progress nor a read of the table index visits leaves whose watches are silent', async () => {
  const { source } = all;
  source.watchesMax = 1000;
  const keys = Object.fromEntries(Array.from({ length: 200 }, (_, n) => [`k/${1000 + n}`, 'v']));
  const fixture = await all.mirrored(keys, { limits: { leafNamesMax: 4, waitMs: 60_000 } });
  const { replication } = fixture;
  const leaves = (): number => (replication.progress('kv', '')?.parts?.all ?? Infinity) - 2;
  expect(leaves()).toBeGreaterThanOrEqual(50);
  await until(() => source.waiting >= leaves());
  const renew = jest.spyOn(PartLoop.prototype, 'renew');
  const dataRenewals = (): number =>
    renew.mock.contexts.filter((loop) => (loop as PartLoop).part.role === 'data').length;
  const readsOfIndex = async (reads: number): Promise<void> => {
    renew.mockClear();
    await until(() => renew.mock.calls.length - dataRenewals() >= 2 * reads);
  };
  await readsOfIndex(3);
  await readsOfIndex(5);
  expect(dataRenewals()).toBe(0);

  const visits = [
    jest.spyOn(LeafPart.prototype, 'content', 'get'),
    jest.spyOn(PartLoop.prototype, 'currentMs', 'get'),
  ];
  expect(replication.status()).toMatchObject({ rules: [{ items: 200, bytes: 200, hotLeaves: leaves() }] });
  expect(visits.flatMap(({ mock }) => mock.calls).length).toBeLessThan(leaves());

  source.set('k/1007', 'longer');
  await until(() => replication.progress('kv', '')?.bytes === 205);
}, 60_000);
