import { expect, test } from '@jest/globals';
import { ClientDelays } from '../../../migration/consul/proxy/client-delays.ts';
import { ClientFirstThrottle } from '../../../migration/replication/client-first-throttle.ts';
import { LagMeter } from '../../../migration/replication/lag-meter.ts';
import { Throttles } from '../../../migration/replication/throttles.ts';

test('comparing stops before replication slows down, and neither for a far Consul or a single stall', () => {
  let nowMs = 0;
  const clients = new ClientDelays(() => nowMs);
  const after = (seconds: number, tookMs: number): readonly boolean[] => {
    for (let n = 0; n < 10 * seconds; n++, nowMs += 100) clients.add(tookMs, 'write', 'consul');
    return [clients.areSlow, clients.staySlow];
  };
  expect(after(20, 300)).toEqual([false, false]);
  expect(after(1, 12_000)).toEqual([false, false]);
  expect(after(2, 1000)).toEqual([true, false]);
  expect(after(2, 1000)).toEqual([true, true]);
  expect(after(15, 300)).toEqual([false, false]);
});

test.each([
  ['a quick request of another kind', 'stale', 'near', 0],
  ['a failover from a near address', 'write', 'other', 0],
  ['six minutes with a leader that has moved away', 'write', 'near', 360],
])('writes to a far leader are not slow after %s, but later delays are', (_, kind, address, seconds) => {
  let nowMs = 0;
  const clients = new ClientDelays(() => nowMs);
  const areSlowAfter = (writes: number, tookMs: number): boolean => {
    for (let n = 0; n < writes; n++, nowMs += 1000) clients.add(tookMs, 'write', 'near');
    return clients.areSlow;
  };
  clients.add(1, kind, address);
  expect([areSlowAfter(seconds + 20, 300), areSlowAfter(170, 1000)]).toEqual([false, true]);
});

test.each([
  ['waits for slow clients, says so, and names Consul as the cause of its lag', true, 1000, false, 10],
  ['does not wait for quick clients', false, 0, false, 0],
  ['does not wait once reads at the gateways near the limit on lag', true, 2000, false, 0],
  ['does not wait during a step', true, 0, true, 0],
])('replication %s', async (_, areSlow, lagMs, isStep, expected) => {
  let pauses = 0;
  const throttles = new Throttles(() => 0);
  const lagMeter = new LagMeter(
    () => 0,
    () => 0.3,
  );
  const throttle = new ClientFirstThrottle({
    clock: {
      sleep: async () => {
        pauses += 1;
      },
    },
    throttles,
    lagMeter,
    areClientsSlow: () => areSlow,
    servedLagMs: () => lagMs,
    lagMsMax: () => 5000,
  });
  const send = () =>
    Promise.all(Array.from({ length: 10 }, () => throttle.beforeRequest(new AbortController().signal)));
  await (isStep ? throttle.forStep(send) : send());
  expect([pauses, throttles.list().length]).toEqual([expected, Math.sign(expected)]);
  expect(lagMeter.cause).toBe(expected > 0 ? 'consul' : undefined);
});
