import { expect, test } from '@jest/globals';
import { ConnectionLimit } from '../../../compat/http/listeners/connection-limit.ts';

/** Opens connections until one is refused. Returns how many were taken. */
function fill(limit: ConnectionLimit, client: string, kind: 'plain' | 'https'): number {
  let count = 0;
  while (limit.admit(client, kind) !== undefined) count += 1;
  return count;
}

test('a client gets 250 connections over HTTPS for each one of its limit', () => {
  const limit = new ConnectionLimit(4, 10_000);
  expect([fill(limit, 'a', 'plain'), fill(limit, 'a', 'https'), fill(limit, 'b', 'https')]).toEqual([
    4, 0, 1000,
  ]);
});

test('one client takes at most half of the file descriptors, and others keep their ordinary limit', () => {
  const limit = new ConnectionLimit(200, 1000);
  expect([fill(limit, 'a', 'https'), fill(limit, 'b', 'https'), fill(limit, 'a', 'plain')]).toEqual([
    500, 200, 198,
  ]);
});

test('a connection that has ended makes room for another', () => {
  const limit = new ConnectionLimit(1, 1000);
  limit.admit('a', 'plain')?.();
  expect(fill(limit, 'a', 'plain')).toBe(1);
});
