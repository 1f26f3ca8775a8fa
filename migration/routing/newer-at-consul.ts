import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { isOfKeys, type ReadScope } from '../../compat/wire/read-scope.ts';
import type { DualWriter } from '../dual-write/dual-writer.ts';
import type { LockedKeys } from '../locks/locked-keys.ts';
import { isBlocking } from './routed-request.ts';
import type { GroupPeers } from './group-peers.ts';

/**
 * Whether, in `local-reads`, Consul has a newer state of some scopes than this gateway's copy.
 *
 * - `yes`: a key is locked, or has an acknowledged write that is not stored here. Only Consul may serve the read.
 * - `perhaps`: the copy is checked at Consul (doubted-reads.ts). This never applies to a stale read, or to a blocking query,
 *   which is woken when the write arrives.
 */
export type NewerAtConsul = (scopes: readonly ReadScope[], asked: RoutedRequest) => 'yes' | 'perhaps' | 'no';

export function newerAtConsul(
  peers: GroupPeers,
  locked: LockedKeys,
  dual: DualWriter | undefined,
): NewerAtConsul {
  const isUnstored = (key: string, below: boolean): boolean =>
    peers.isAwaited(key, below) || dual?.isUnstored(key, below) === true;
  const isNewer = (scope: ReadScope): boolean =>
    scope.kind === 'key'
      ? locked.has(scope.key) || isUnstored(scope.key, false)
      : scope.kind === 'prefix' && (locked.below(scope.prefix) || isUnstored(scope.prefix, true));
  return (scopes, asked) => {
    if (scopes.some(isNewer)) return 'yes';
    if (asked.options.consistency === 'stale' || isBlocking(asked)) return 'no';
    const awaitsCatalog = scopes.some(({ kind }) => kind === 'catalog') && peers.awaitsCatalog;
    // Only the group at which a host wrote knows of a key that is not stored yet.
    const followsWrite = asked.options.isAfterWrite === true && scopes.some(isOfKeys);
    return awaitsCatalog || followsWrite || peers.mayLackWrites ? 'perhaps' : 'no';
  };
}
