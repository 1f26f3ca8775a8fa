import { Kind } from '../kinds.ts';
import { refused, type Refusal } from '../refusal.ts';
import { releaseHoldings } from './end.ts';
import { canonicalSessionId } from './id.ts';
import { deleteIntents } from './intents.ts';
import { sessionCheckIds, sessionValue } from './health.ts';
import { findCheck, replacedAtIndex } from '../catalog/find-check.ts';
import type { ReadView, Row } from '../store.ts';
import { catalogKey, keySeparator } from '../catalog/key.ts';
import { decodeValue, encodeValue, type CheckValue, type SessionValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import { prefixEnd } from '../../kernel/utf8-order.ts';

export interface SessionCreate {
  readonly kind: 'session-create';
  readonly session: SessionValue;
  /** Id of the group that is to own it. Default: the gateway that is asked. */
  readonly groupId?: string;
}

export interface SessionDestroy {
  readonly kind: 'session-destroy';
  readonly id: string;
  /** Its time has passed at this gateway. If it has another owner by now, that one may have renewed it, and nothing happens. */
  readonly isExpiry?: true;
}

/** `row`: the created session, or the destroyed one as it was last. */
export type SessionOutcome = { readonly kind: 'session'; readonly row?: Row } | Refusal;

export function getSession(view: ReadView, id: string): Row | undefined {
  const row = view.get(Kind.session, canonicalSessionId(id));
  return row?.value ? row : undefined;
}

/** A check of type `session` is critical until its session exists. */
function barsSessions(check: CheckValue | undefined): boolean {
  return check?.status === 'critical' && check.type !== 'session';
}

/** Whether a critical check keeps this session from being created. */
export function hasFailedCheck(view: ReadView, session: SessionValue): boolean {
  return sessionCheckIds(session).some((id) => barsSessions(findCheck(view, session.node, id)));
}

export function createSession(scope: WriteScope, { session }: SessionCreate): SessionOutcome {
  const node = scope.view.get(Kind.node, catalogKey(session.node));
  if (!node?.value) return refused('Missing node registration');
  for (const checkId of sessionCheckIds(session)) {
    const check = findCheck(scope.view, session.node, checkId);
    if (check === undefined) return refused(`Missing check '${checkId}' registration`);
    if (barsSessions(check)) return refused(`Check '${checkId}' is in critical state`);
  }
  const row = scope.put(Kind.session, session.id, encodeValue(session), session.node.toLowerCase());
  updateSessionChecks(scope, session);
  return { kind: 'session', row };
}

/**
 * Destroys a session if it exists, and with it its prepared queries. Its keys are released or deleted according to its
 * Behavior, with a lock-delay.
 */
export function destroySession(scope: WriteScope, id: string): SessionOutcome {
  const row = getSession(scope.view, id);
  if (row === undefined) return { kind: 'session' };
  const session = sessionValue(row);
  releaseHoldings(scope, row.key, session);
  scope.delete(Kind.session, row.key);
  deleteIntents(scope, row.key);
  updateSessionChecks(scope, session);
  return { kind: 'session', row };
}

type NamedSession = Pick<SessionValue, 'id' | 'name' | 'node' | 'paired' | 'sourceNode'>;

/**
 * Sets the checks of type `session` that name this session, after it was created or destroyed: they pass while a session
 * of that name exists on their node. Only those that this gateway may write; their owner sets the others when it learns
 * of the session.
 */
export function updateSessionChecks(scope: WriteScope, session: NamedSession): void {
  const { id, name } = session;
  const node = nodeOfChecks(session);
  const prefix = catalogKey(node) + keySeparator;
  for (const row of [...scope.view.liveRange(Kind.check, prefix, prefixEnd(prefix))]) {
    if (row.value === null) continue;
    const check = decodeValue<CheckValue>(row.value);
    if (check.type !== 'session' || sessionNameOf(check) !== name || !scope.mayWrite(Kind.check, row.key))
      continue;
    const isNamed = (each: Row): boolean => keepsCheckPassing(each, node, name);
    const living =
      sessionsOfNode(scope.view, node).find(isNamed) ?? twinsOf(scope.view, session).find(isNamed);
    const [status, output] =
      living === undefined
        ? ['critical', `Session '${id}' is invalid`]
        : ['passing', `Session '${living.key}' in force`];
    scope.put(Kind.check, row.key, encodeValue({ ...check, status, output }), row.ix);
    if (status === 'critical') invalidateSessionsOfCheck(scope, node, check.checkId);
  }
}

/** Whether this is a session for the checks of type `session` with that name on that node. */
export function keepsCheckPassing(session: Row, node: string, name: string): boolean {
  const value = sessionValue(session);
  return value.name === name && nodeOfChecks(value).toLowerCase() === node.toLowerCase();
}

/** The twin of Consul's session is on the node of a gateway, and its checks are on the node that it has at Consul. */
export function nodeOfChecks({ node, paired, sourceNode }: NamedSession): string {
  return paired === true ? (sourceNode ?? node) : node;
}

/** Twins have no index by their node at Consul. While some sessions are twins, so is nearly every other one. */
function twinsOf(view: ReadView, { paired }: NamedSession): readonly Row[] {
  return paired === true ? [...view.live(Kind.session)] : [];
}

export function sessionNameOf({ definition }: CheckValue): string | undefined {
  return definition === '' ? undefined : (JSON.parse(definition) as { SessionName?: string }).SessionName;
}

/** Live sessions of a node, ordered by id. */
export function sessionsOfNode(view: ReadView, node: string): readonly Row[] {
  return [...view.liveByIndex(Kind.session, node.toLowerCase())];
}

/**
 * Destroys this gateway's sessions on a node that depend on a check which was removed or became critical. Those of other
 * gateways are destroyed by those gateways: until then their clients can renew them, so they keep their locks.
 */
export function invalidateSessionsOfCheck(scope: WriteScope, node: string, checkId: string): void {
  // The serfHealth of a replaced agent says nothing about the sessions that were created at its successor.
  destroyDependents(scope, node, checkId, replacedAtIndex(scope.view, node, checkId));
}

/** As `invalidateSessionsOfCheck`, for the serfHealth that comes from membership. */
export function invalidateSessionsOfMember(scope: WriteScope, node: string): void {
  destroyDependents(scope, node, 'serfHealth');
}

function destroyDependents(scope: WriteScope, node: string, checkId: string, createdUpTo = Infinity): void {
  const name = checkId.toLowerCase();
  for (const row of sessionsOfNode(scope.view, node)) {
    if (!scope.isOwn(row) || row.createIndex > createdUpTo) continue;
    if (sessionCheckIds(sessionValue(row)).some((id) => id.toLowerCase() === name))
      destroySession(scope, row.key);
  }
}

/**
 * As `invalidateSessionsOfCheck`, for the sessions of a node that was removed from the catalog. The twin of Consul's
 * session stays: it ends with that one.
 */
export function invalidateSessionsOfNode(scope: WriteScope, node: string): void {
  for (const row of sessionsOfNode(scope.view, node)) {
    if (scope.isOwn(row) && sessionValue(row).paired !== true) destroySession(scope, row.key);
  }
}

/**
 * Destroys the writer's sessions whose node or check is known to have failed or to be removed. A row that is merely absent may
 * be on its way, and ends no session.
 */
export function invalidateFailedSessions(scope: WriteScope): void {
  for (const row of [...scope.view.live(Kind.session)]) invalidateIfFailed(scope, row);
}

/** As `invalidateFailedSessions`, for one session. */
export function invalidateIfFailed(scope: WriteScope, row: Row): void {
  const { view } = scope;
  if (row.value === null || !scope.isOwn(row)) return;
  const session = sessionValue(row);
  const hasFailed = (checkId: string): boolean => {
    const existing = view.get(Kind.check, catalogKey(session.node, checkId));
    const check = findCheck(view, session.node, checkId);
    const isLater = existing !== undefined && existing.modifyIndex > row.createIndex;
    if (check === undefined) return isLater;
    // A check of type `session` is critical until its owner has heard of the session.
    return check.status === 'critical' && (check.type !== 'session' || isLater);
  };
  if (
    view.get(Kind.node, catalogKey(session.node))?.value === null ||
    sessionCheckIds(session).some(hasFailed)
  )
    destroySession(scope, row.key);
}
