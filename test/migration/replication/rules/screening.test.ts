import { describe, expect, test } from '@jest/globals';
import {
  lockFlag,
  screenKv as screenUpTo,
  semaphoreFlag,
  type KvFacts,
  type Screening,
} from '../../../../migration/replication/rules/screening.ts';

describe('screening', () => {
  const entry = { key: 'k', value: Buffer.from('v'), flags: 0n, session: '' };
  const screenKv = (facts: KvFacts): Screening => screenUpTo(facts, 524_288);

  test('a locked key is not copied, a lock key that nobody holds is', () => {
    expect(screenKv({ ...entry, session: 's', flags: lockFlag })).toEqual({
      copy: false,
      remarks: ['held-lock'],
    });
    expect(screenKv({ ...entry, flags: lockFlag })).toEqual({ copy: true, remarks: ['free-lock'] });
  });

  test('a semaphore with holders is not copied', () => {
    const stored = Buffer.from('{"Limit":2,"Holders":{"s":true}}');
    const free = Buffer.from('{"Limit":2,"Holders":{}}');
    expect(screenKv({ ...entry, flags: semaphoreFlag, value: stored })).toMatchObject({ copy: false });
    expect(screenKv({ ...entry, flags: semaphoreFlag, value: free })).toMatchObject({ copy: true });
    expect(screenKv({ ...entry, flags: semaphoreFlag })).toMatchObject({ copy: true });
  });

  test('a value above the limit is not copied, and one of exactly that size is', () => {
    expect(screenKv({ ...entry, value: new Uint8Array(524_289) })).toMatchObject({ copy: false });
    expect(screenKv({ ...entry, value: new Uint8Array(524_288) })).toMatchObject({ copy: true });
  });
});
