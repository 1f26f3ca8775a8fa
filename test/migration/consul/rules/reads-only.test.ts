import { expect, test } from '@jest/globals';
import { changesNothing } from '../../../../migration/consul/rules/reads-only.ts';

const txn = (...operations: readonly object[]) => ({
  method: 'PUT',
  path: '/v1/txn?consistent',
  body: JSON.stringify(operations),
});
const get = { KV: { Verb: 'get', Key: 'a' } };

test.each([
  [true, { method: 'GET', path: '/v1/kv/a' }],
  [true, { method: 'POST', path: '/v1/internal/acl/authorize', body: '[]' }],
  [true, txn(get, { KV: { Verb: 'check-not-exists', Key: 'a' } })],
  [false, txn(get, { KV: { Verb: 'set', Key: 'a' } })],
  [false, txn({ ...get, Node: { Verb: 'delete' } })],
  [false, { ...txn(get), path: '/v1/kv/a' }],
  [false, { method: 'PUT', path: '/v1/txn', body: 'no JSON' }],
  [false, { method: 'DELETE', path: '/v1/kv/a' }],
])('a read-only connection sends it (%s): %j', (isSent, request) => {
  expect(changesNothing(request)).toBe(isSent);
});
