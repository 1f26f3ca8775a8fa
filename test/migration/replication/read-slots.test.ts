import { setImmediate as nextRound } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { ReadSlots } from '../../../migration/replication/read-slots.ts';

test('a first reading overtakes a long queue of changes, and at most 16 readings run at once', async () => {
  const [slots, { signal }] = [new ReadSlots(), new AbortController()];
  const started: boolean[] = [];
  let [running, most] = [0, 0];
  const read = async (isFirst: boolean): Promise<void> => {
    started.push(isFirst);
    most = Math.max(most, (running += 1));
    await nextRound();
    running -= 1;
  };
  const asked = Array.from({ length: 500 }, (_, n) => n === 499);
  await Promise.all(asked.map((isFirst) => slots.run(isFirst, () => read(isFirst), signal)));
  expect([started.length, started.indexOf(true), most]).toEqual([500, 16, 16]);
});
