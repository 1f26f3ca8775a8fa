import { createHash } from 'node:crypto';
import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import { ConnectionError } from '../http/connection.ts';
import type { ConsulReader, SourceSelf } from '../read/consul-reader.ts';

/**
 * An id for a cluster: its datacenter and a hash of its servers' ids, which the catalog has under the service `consul`. It
 * needs no operator's permissions. It stays the same when the leader, an address or a process changes, and differs between two
 * clusters of the same datacenter. It changes when a server is replaced; then `-source-id` carries the old one on.
 */
export async function sourceIdentity(
  reader: Pick<ConsulReader, 'address' | 'servers'>,
  self: SourceSelf,
): Promise<string> {
  // A server without an id is identified by the name of its node.
  const ids = (await reader.servers()).map(({ id, node }) => (id === '' ? node : id));
  if (ids.length === 0 && self.aclsEnabled) {
    const missing =
      'the token may not see the service consul (service:read, node:read), which identifies the cluster';
    const advice =
      'Use a token that may, or name the cluster: with migration.source_id at a gateway, or "grapevine migrate copy -source-id ID"';
    throw new ConnectionError('denied', `${reader.address}: ${missing}. ${advice}`);
  }
  // If `migration.source` is itself a gateway, it may list no servers.
  const parts = ids.length > 0 ? ids.toSorted(compareUtf8) : [self.nodeName];
  const hash = createHash('sha256')
    .update(JSON.stringify([self.datacenter, ...parts]))
    .digest('hex');
  return `${self.datacenter}-${hash.slice(0, 16)}`;
}
