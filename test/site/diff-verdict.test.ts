import { expect, test } from '@jest/globals';
import { isCausedByTheDay } from './diff-verdict.ts';

const delayed =
  '  WORSE   Writes of keys: 271 of 1,008 took 100 ms or longer, at all gateways. Before: 5 of 267';
const revoked =
  '  WORSE   Host host-2: 10 of 249 reads of keys got 403. Before: no such request. From 2027-01-05 17:13:56 to 2027-01-05 17:14:08 UTC, for example GET /v1/kv, key revoked/secret.';
const lost = '  WORSE   Lost services: 2 services (db, billing) on 2 hosts (host-2, host-3)';

test('a day goes on after a diff that has found only slower responses, or the refusals of revoked tokens', () => {
  expect(isCausedByTheDay(delayed)).toBe(true);
  expect(isCausedByTheDay(`${delayed}\n${revoked}`)).toBe(true);
});

test.each([
  ['other harm beside the delays', `${delayed}\n${lost}`],
  ['refusals of another key', revoked.replace('revoked/secret', 'eu/counter')],
  ['no verdict', 'NOT COMPARABLE: the reports were not made alike.'],
])('a day stops at a diff with %s', (_, printed) => {
  expect(isCausedByTheDay(printed)).toBe(false);
});
