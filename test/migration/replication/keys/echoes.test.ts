import { afterEach, expect, jest, test } from '@jest/globals';
import { until } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';
import { systemClock } from '../../../../src/io/host/clock.ts';

const all = new Mirrored();
afterEach(() => all.stop());

test('the pauses between lists grow while only dual writes change a leaf, and end with a write past the gateways', async () => {
  // Only these pauses are multiples of it.
  const hotMinMs = 50.125;
  const fixture = await all.mirrored(
    { 'app/dual': '', 'app/past': '' },
    { limits: { hotMinMs, canaryMs: 3_600_000, waitMs: 60_000 } },
  );
  fixture.isOpen = (key) => key === 'app/dual';
  const sleep = jest.spyOn(systemClock, 'sleep');
  const pauses = (): number[] =>
    sleep.mock.calls.map(([ms]) => ms / hotMinMs).filter((times) => times > 0 && Number.isInteger(times));
  let writes = 0;
  await until(() => {
    all.source.set('app/dual', String(writes++));
    return pauses().filter((times) => times === 6).length >= 2;
  }, pauses);
  expect(Math.max(...pauses())).toBe(6);
  sleep.mockClear();
  await until(() => {
    all.source.set('app/past', String(writes++));
    return pauses().includes(1);
  }, pauses);
});
