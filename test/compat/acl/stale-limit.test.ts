import { expect, test } from '@jest/globals';
import { StaleLimit } from '../../../compat/acl/stale-limit.ts';

test('acl.max_stale counts the age of ACLs that are a copy, although the local owner confirms them', async () => {
  let copyAgeMs = 60_000;
  const limit = new StaleLimit({
    staleMsMax: 60_000,
    confirm: () => Promise.resolve({ kind: 'confirmed' }),
    copyAgeMs: () => copyAgeMs,
    monoMs: () => 0,
  });
  await limit.renew();
  expect(limit.problem()).toBeUndefined();
  copyAgeMs += 1;
  expect(limit.problem()).toContain('home datacenter is older than 1m0s (acl.max_stale)');
});
