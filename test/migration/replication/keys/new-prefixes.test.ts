import { afterEach, expect, jest, test } from '@jest/globals';
import { until } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

jest.setTimeout(60_000);

const all = new Mirrored();
afterEach(() => all.stop());

test('the scan that has found a key under a new prefix counts only once that key is stored', async () => {
  const { source } = all;
  source.takesWaits = false;
  source.watchesMax = 0;
  const fixture = await all.mirrored({ a: '1', b: '2', c: '3' }, { limits: { leafNamesMax: 1 } });
  const scanAgeMs = (): number => fixture.replication.progress('kv', '')?.auditAgeMs ?? Infinity;
  await until(() => scanAgeMs() < 60_000);

  const list = source.list.bind(source);
  const { promise: isReleased, resolve: release } = Promise.withResolvers<void>();
  let isHeld = false;
  jest.spyOn(source, 'list').mockImplementation(async (prefix, options) => {
    isHeld ||= prefix === 'n';
    if (prefix === 'n') await isReleased;
    return list(prefix, options);
  });
  source.set('new/key', '4');
  fixture.skippedMs = 60_000;
  await until(() => isHeld);
  const { gets } = source;
  await until(() => source.gets > gets + 20);
  const whileUnread = scanAgeMs();
  release();
  expect(whileUnread).toBeGreaterThanOrEqual(60_000);

  await until(() => scanAgeMs() < 60_000);
  expect(fixture.keys('new/')).toEqual({ 'new/key': '4' });
});
