import { expect, test } from '@jest/globals';
import { hasNamedProblem, isCausedByTheDay } from './diff-verdict.ts';

const delayed =
  '  WORSE   Writes of keys: 271 of 1,008 took 100 ms or longer, at all gateways. Before: 5 of 267';
const revoked =
  '  WORSE   Host host-2: 10 of 249 reads of keys got 403. Before: no such request. From 2027-01-05 17:13:56 to 2027-01-05 17:14:08 UTC, for example GET /v1/kv, key revoked/secret.';
const lost = '  WORSE   Lost services: 2 services (db, billing) on 2 hosts (host-2, host-3)';

test('a day goes on after a diff that has found only slower responses, or the refusals of revoked tokens', () => {
  expect(isCausedByTheDay(delayed, false)).toBe(true);
  expect(isCausedByTheDay(`${delayed}\n${revoked}`, false)).toBe(true);
});

test.each([
  ['other harm beside the delays', `${delayed}\n${lost}`],
  ['refusals of another key', revoked.replace('revoked/secret', 'eu/counter')],
  ['no verdict', 'NOT COMPARABLE: the reports were not made alike.'],
])('a day stops at a diff with %s', (_, printed) => {
  expect(isCausedByTheDay(printed, true)).toBe(false);
});

test('it goes on after one slow client, or after full cores, only on an overloaded machine', () => {
  const slow =
    '  WORSE   Host host-2: 22 of 57 agent requests got their response after 800 ms or more. Before: no such request.';
  const asked = '"grapevine status" in dc1 has named a problem for a minute. Go on all the same?';
  const full = `  ! the core of eu-1 is full, so its clients wait\n${asked}`;
  expect([false, true].map((overloaded) => isCausedByTheDay(slow, overloaded))).toEqual([false, true]);
  expect([false, true].map((overloaded) => hasNamedProblem(full, overloaded))).toEqual([true, false]);
  for (const printed of [asked, `  ! eu-2 has failed\n${full}`])
    expect(hasNamedProblem(printed, true)).toBe(true);
});
