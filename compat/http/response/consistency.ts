import { freshnessHeaders, type Fresh } from '../../wire/freshness.ts';
import type { Read } from '../../wire/http.ts';
import { backendHeader, unansweredHeaders } from '../../wire/query-meta.ts';
import type { ReadScope } from '../../wire/read-scope.ts';
import { pushHeaders, type FlatHeaders } from './reply-writer.ts';

/** Headers that Consul sends with the error of a failed read, except for reads of keys. */
export const unansweredRead: FlatHeaders = Object.entries(unansweredHeaders).flat();

/** Headers for the 500 of a read that could not be confirmed. */
export function failedHeaders([scope]: readonly ReadScope[]): FlatHeaders {
  return scope?.kind === 'key' || scope?.kind === 'prefix' ? [] : unansweredRead;
}

/** Adds the headers that tell how fresh a result is. `cache`: for `?cached`, whether the result was kept from earlier. */
export function pushConsistency(
  headers: FlatHeaders,
  read: Read,
  fresh: Fresh,
  cache?: 'HIT' | 'MISS',
): void {
  const age = read.copy?.freshness() ?? fresh;
  if (read.agentLocal !== true) {
    pushHeaders(headers, freshnessHeaders(age));
    pushHeaders(headers, backendHeader);
  }
  if (fresh.home !== undefined) headers.push('X-Grapevine-Home', fresh.home);
  if (read.effectiveConsistency === true) headers.push('X-Consul-Effective-Consistency', fresh.level);
  if (cache !== undefined) headers.push('X-Cache', cache);
  // A kept result is always current on this replica, so it is as old as the replica's last proof of being up to date.
  if (cache === 'HIT') headers.push('Age', String(Math.round(age.lastContactMs / 1000)));
}
