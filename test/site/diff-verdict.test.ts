import { expect, test } from '@jest/globals';
import { isOnlyDelayed } from './diff-verdict.ts';

const delayed =
  '  WORSE   Writes of keys: 271 of 1,008 took 100 ms or longer, at all gateways. Before: 5 of 267';
const lost = '  WORSE   Lost services: 2 services (db, billing) on 2 hosts (host-2, host-3)';

test('a day goes on after a diff that has found only slower responses', () => {
  expect(isOnlyDelayed(delayed)).toBe(true);
});

test.each([
  ['other harm beside the delays', `${delayed}\n${lost}`],
  ['no verdict', 'NOT COMPARABLE: the reports were not made alike.'],
])('a day stops at a diff with %s', (_, printed) => {
  expect(isOnlyDelayed(printed)).toBe(false);
});
