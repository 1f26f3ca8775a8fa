import { expect, test } from '@jest/globals';
import { errorOf, load, loadJson } from './loading.ts';

const historyOf = async (history?: object) => (await loadJson({ grapevine: { history } })).history;

test('the history of keys is on with a block or with -dev, and leaves vault/ out', async () => {
  expect([await historyOf(), await historyOf({ enabled: false, max_age: '1h' })]).toEqual([
    undefined,
    undefined,
  ]);
  expect(await historyOf({ max_age: '1h' })).toEqual({
    ageMsMax: 3_600_000,
    bytesMax: 256 * 2 ** 20,
    excluded: ['vault/'],
  });
  expect((await load({ devMode: true })).history).toMatchObject({ excluded: ['vault/'] });
});

test.each([
  ['max_age', '7d'],
  ['max_age', '0s'],
  ['max_bytes', 'plenty'],
  ['max_bytes', '256'],
  ['exclude', ['/secret/']],
  ['exclude', ['secret/*']],
])('%s = %j is refused', async (key, value) => {
  expect(await errorOf({ grapevine: { history: { [key]: value } } })).toContain(`grapevine.history.${key}`);
});
