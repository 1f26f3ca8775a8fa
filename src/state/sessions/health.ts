import { Kind } from '../kinds.ts';
import type { ReadView, Row } from '../store.ts';
import { decodeValue, type SessionValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import { serfHealth } from '../catalog/find-check.ts';

export function sessionValue(row: Pick<Row, 'value'>): SessionValue {
  return decodeValue<SessionValue>(row.value as Uint8Array);
}

/** Ids of all checks that a session depends on. */
export function sessionCheckIds(session: SessionValue): readonly string[] {
  return [
    ...(session.checks ?? []),
    ...(session.nodeChecks ?? []),
    ...(session.serviceChecks ?? []).map((check) => check.id),
  ];
}

/**
 * Whether a session counts as ended for the owner of a key's lock: it was destroyed; or it depends on the serfHealth
 * of its node, which is critical; or it has a TTL and the gateway that created it is gone, so that nobody can renew
 * or expire it.
 */
export function isSessionDead(scope: WriteScope, row: Row): boolean {
  if (row.value === null) return true;
  // This gateway destroys its own sessions itself.
  if (scope.isOwn(row)) return false;
  const session = sessionValue(row);
  const lists = sessionCheckIds(session).some((id) => id.toLowerCase() === 'serfhealth');
  if (lists && isCritical(scope.view, session.node)) return true;
  if (session.ttl === '') return false;
  const creator = creatorNode(scope, row);
  return creator !== undefined && isCritical(scope.view, creator);
}

/** Key of the node of the gateway that created a session. */
export function creatorNode(scope: WriteScope, row: Row): string | undefined {
  const id = scope.writerOf(row);
  if (id === undefined) return undefined;
  for (const node of scope.view.byIndex(Kind.node, id)) if (node.value !== null) return node.key;
  return undefined;
}

function isCritical(view: ReadView, node: string): boolean {
  return serfHealth(view, node)?.status === 'critical';
}
