import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { AddressHealth } from '../../../../migration/consul/http/address-health.ts';

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

/** Three addresses, each of which responds after `delayMs(at)`, while a request is always under way. Returns when an address was given up. */
async function troublesWithin(ms: number, delayMs: (at: number) => number): Promise<readonly number[]> {
  const troubles: number[] = [];
  const startMs = Date.now();
  const health = new AddressHealth({
    count: 3,
    monoMs: () => Date.now() - startMs,
    probe: (at, signal) =>
      new Promise((resolve) => {
        setTimeout(() => resolve(true), delayMs(at));
        signal.addEventListener('abort', () => resolve(false));
      }),
    onChange(_, isInTrouble) {
      if (isInTrouble) troubles.push(Date.now() - startMs);
    },
  });
  const write = (): void => {
    const at = health.current;
    const request = health.watch(at, false);
    setTimeout(() => {
      request.end();
      health.heard(at);
      write();
    }, delayMs(at));
  };
  write();
  await jest.advanceTimersByTimeAsync(ms);
  health.close();
  return troubles;
}

test('requests stop moving between the addresses of a Consul that is only slow', async () => {
  const troubles = await troublesWithin(60_000, () => 4000);
  expect(troubles.length).toBeGreaterThan(0);
  expect(troubles.filter((ms) => ms > 20_000)).toEqual([]);
});

test('an address that is cut off is given up after its first probe', async () => {
  expect(await troublesWithin(60_000, (at) => (at === 0 ? 3_600_000 : 1))).toEqual([1500]);
});
