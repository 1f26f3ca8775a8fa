import type { Route } from '../../compat/routes/route.ts';

/**
 * What an endpoint is about. A migration routes each family in its own way:
 *
 * - `own`: this gateway itself, its agent and its fleet: never forwarded;
 * - `locks`: sessions with their keys, for the UI;
 * - `snapshot`: an archive of the whole datacenter;
 * - `query`: prepared queries, which move with the catalog;
 * - `acl`: access control lists, which move last;
 * - `rest`: the datacenter as a whole (events …).
 */
export type Family =
  | 'kv'
  | 'txn'
  | 'session'
  | 'catalog'
  | 'query'
  | 'own'
  | 'locks'
  | 'snapshot'
  | 'acl'
  | 'rest';

const own = ['/v1/agent/', '/v1/grapevine/', '/v1/operator/keyring'];
const catalog = ['/v1/catalog/', '/v1/health/', '/v1/coordinate/', '/v1/internal/ui/'];

export function familyOf({ path }: Route): Family {
  if (path === '/v1/kv/') return 'kv';
  if (path === '/v1/txn') return 'txn';
  if (path.startsWith('/v1/session/')) return 'session';
  if (path === '/v1/query' || path === '/v1/query/') return 'query';
  if (path === '/v1/grapevine/locks') return 'locks';
  if (own.some((start) => path.startsWith(start))) return 'own';
  if (catalog.some((start) => path.startsWith(start))) return 'catalog';
  if (path.startsWith('/v1/acl/') || path === '/v1/internal/acl/authorize') return 'acl';
  return path === '/v1/snapshot' ? 'snapshot' : 'rest';
}
