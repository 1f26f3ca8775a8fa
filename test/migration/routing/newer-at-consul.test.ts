import { expect, test } from '@jest/globals';
import type { RoutedRequest } from '../../../compat/routes/serve-locally.ts';
import { defaultReadOptions } from '../../../compat/wire/read-options.ts';
import { allKeys, wholeCatalog } from '../../../compat/wire/read-scope.ts';
import type { LockedKeys } from '../../../migration/locks/locked-keys.ts';
import type { GroupPeers } from '../../../migration/routing/group-peers.ts';
import { newerAtConsul } from '../../../migration/routing/newer-at-consul.ts';
import { apiRequest } from '../../support/state.ts';

test('a host that has just written at another gateway reads keys at Consul, and the catalog here', () => {
  const peers = { isAwaited: () => false, awaitsCatalog: false, mayLackWrites: false };
  const locked = { below: () => false };
  const newer = newerAtConsul(peers as unknown as GroupPeers, locked as unknown as LockedKeys, undefined);
  const asked = (more: object): RoutedRequest =>
    ({ request: apiRequest('GET', '/v1/kv/'), options: { ...defaultReadOptions, ...more } }) as RoutedRequest;
  const moved = asked({ isAfterWrite: true });
  expect([newer(allKeys, moved), newer(wholeCatalog, moved), newer(allKeys, asked({}))]).toEqual([
    'perhaps',
    'no',
    'no',
  ]);
});
