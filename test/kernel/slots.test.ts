import { expect, test } from '@jest/globals';
import { Slots } from '../../src/kernel/slots.ts';

test('a freed slot goes to the longest waiter, not to a newcomer, and is freed only once', async () => {
  const slots = new Slots(1);
  const release = slots.tryTake();
  const [second] = [slots.take(), slots.take()];
  release?.();
  release?.();
  expect([slots.tryTake(), slots.taken, slots.waiting]).toEqual([undefined, 1, 1]);
  expect(await second).toBeInstanceOf(Function);
});

test('any of its signals ends a wait, also one that was aborted before', async () => {
  const slots = new Slots(1);
  slots.tryTake();
  const late = new AbortController();
  const waits = [slots.take(new AbortController().signal, late.signal), slots.take(AbortSignal.abort())];
  late.abort();
  expect([await Promise.all(waits), slots.waiting]).toEqual([[undefined, undefined], 0]);
});

test('work that fails frees its slot, and work whose signal has aborted never starts', async () => {
  const slots = new Slots(1);
  const failing = slots.run(() => Promise.reject(new Error('failed')));
  const skipped = slots.run(() => Promise.resolve('ran'), AbortSignal.abort());
  const next = slots.run(() => Promise.resolve('ran'));
  await expect(failing).rejects.toThrow('failed');
  expect([await skipped, await next, slots.taken]).toEqual([undefined, 'ran', 0]);
});
