import { expect, test } from '@jest/globals';
import type { Consul } from '../../../migration/consul/consul.ts';
import {
  missingEventPermissions,
  missingHostPermissions,
  missingRights,
} from '../../../migration/reverse/permissions.ts';

function refusing(text: string): Consul {
  const answer = { kind: 'answer', status: 403, body: Buffer.from(text) };
  return { requests: { authorize: () => Promise.resolve(answer) } } as unknown as Consul;
}

test.each([
  ['reverse replication', (consul: Consul) => missingRights(consul, 'kv', 'app/')],
  ['a host', (consul: Consul) => missingHostPermissions(consul, 'web-1', ['web'])],
  ['events', missingEventPermissions],
])('a Consul that has no tokens yet is not said to lack the permissions for %s', async (_, missing) => {
  const starting =
    'ACL system must be bootstrapped before making any requests that require authorization: ACL not found';
  expect(await missing(refusing(starting))).toBeUndefined();
  expect(await missing(refusing('ACL not found'))).toContainEqual(expect.stringContaining('policy'));
});
