// Sessions that lose a lock through a takeover. Their clients would go on renewing them while a rival holds the lock.
//
// Only the zone's new owner can tell such a loss from a release, so it deletes the session, whoever keeps it. The tombstone is
// ordinary state: it reaches the session's gateway or group in any order, without a leader, and with whole state. There are two ways
// to lose a lock:
//
// - The new owner frees it, because the session's gateway or group has failed (`LostSessions`).
// - The old owner granted it beyond the fence, so it is a conflict (`FollowUpWrites`).

import { Kind } from '../kinds.ts';
import type { ReadView, Row } from '../store.ts';
import type { WriteScope } from '../write-scope.ts';
import { grantKey, type Zone } from '../zones/zones.ts';
import { releaseHoldings } from './end.ts';
import { sessionValue } from './health.ts';
import { updateSessionChecks } from './sessions.ts';

/** Whether the zone was taken over after this stamp. A grant's stamp is above all that its writer had received. */
export function isTakenOverSince(view: ReadView, { chain }: Zone, stamp: number): boolean {
  return chain.some(
    (grant) => grant.cause === 'taken-over' && (view.get(Kind.zone, grantKey(grant))?.stamp ?? 0) > stamp,
  );
}

/** Ends a live session of any writer. A twin stays, since it ends with Consul's session. */
export function endTakenOverSession(scope: WriteScope, row: Row): void {
  const session = sessionValue(row);
  if (session.paired === true) return;
  releaseHoldings(scope, row.key, session);
  // The higher term wins over a later write of the session's gateway, such as the handover to its group.
  const version = { term: row.term + 1, timeline: 0, stamp: scope.stamp };
  scope.putVersion(Kind.session, row.key, version, null, row.ix, row.born);
  updateSessionChecks(scope, session);
}
