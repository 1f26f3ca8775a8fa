import { expect, test } from '@jest/globals';
import { classOf } from '../../src/state/entry-class.ts';
import { Kind } from '../../src/state/kinds.ts';
import { encodeKv } from '../../src/state/values.ts';

const unlocked = (flags: bigint, lockIndex: number): Uint8Array =>
  encodeKv({ flags, lockIndex, session: '', value: new Uint8Array(3) });

test.each([
  ["a semaphore's list of holders", 'sessions', 'jobs/.lock', unlocked(0n, 0)],
  ['the deletion of that list', 'sessions', 'jobs/.lock', null],
  ['a released lock', 'sessions', 'jobs/leader', unlocked(0n, 1)],
  ['an ordinary key', '', 'jobs/yarn.lock', unlocked(0n, 0)],
  ['a key with flags', '', 'jobs/a', unlocked(42n, 0)],
  ['a deleted key', '', 'jobs/a', null],
  ['a malformed value', '', 'jobs/a', Uint8Array.of(0xc1)],
])('%s travels in the class "%s"', (_, name, key, value) => {
  const record = { kind: Kind.kv, key, term: 1, timeline: 0, stamp: 1, born: 1, ix: null, value };
  expect(classOf({ records: [record] })).toBe(name);
});
