import { releaseLocks } from '../kv/kv.ts';
import { noteLockTerms } from '../kv/lock-terms.ts';
import { deletePreparedQueriesOf } from '../catalog/prepared-queries.ts';
import type { SessionValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';

/**
 * What follows from the end of a session, as far as this gateway decides it: its locks are released, and its prepared
 * queries are deleted. `session` is left out where this gateway has only its tombstone.
 */
export function releaseHoldings(scope: WriteScope, id: string, session?: SessionValue): void {
  releaseLocks(scope, id, session);
  if (session !== undefined && scope.groupId === undefined) noteLockTerms(scope, id, session);
  deletePreparedQueriesOf(scope, id);
}
