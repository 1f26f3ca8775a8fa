// The start and the end of a session can change Consul's catalog: checks of type `session` follow it, and its prepared queries end with it.

import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { checksOfNode, checkValue } from '../../src/state/catalog/catalog.ts';
import { allPreparedQueries } from '../../src/state/catalog/prepared-queries.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { canonicalSessionId, sessionIdProblem } from '../../src/state/sessions/id.ts';
import { getSession, nodeOfChecks } from '../../src/state/sessions/sessions.ts';
import type { ReadView } from '../../src/state/store.ts';
import { decodeValue, type CheckValue } from '../../src/state/values.ts';
import { createdId, type SourceSessions } from './source-sessions.ts';

/** The checks of type `session` on a session's node. Both fields are empty for prepared queries, and if Consul does not name the node. */
export interface Dependents {
  readonly node: string;
  readonly checks: readonly string[];
}

/** Those who serve reads from the copy of the catalog. */
export interface CopyReaders {
  /** Whether they must hear of a change before its client gets the response. */
  readonly listen: () => boolean;
  readonly tell: (changed: Dependents) => Promise<void>;
}

const unnamed: Dependents = { node: '', checks: [] };

/** Sends a client's request about sessions to Consul, and tells the readers if it may have changed the catalog. */
export async function tellingReaders(
  { view, source }: { readonly view: ReadView; readonly source: SourceSessions },
  { method, path }: ApiRequest,
  send: () => Promise<ProxiedReply>,
  readers: CopyReaders,
): Promise<ProxiedReply> {
  const dependentsOf = async (name: string | undefined): Promise<Dependents | undefined> => {
    if (name === undefined || sessionIdProblem(name) !== undefined) return undefined;
    const id = canonicalSessionId(name);
    const twin = getSession(view, id);
    const list = twin === undefined ? await source.info(id) : undefined;
    if (list?.kind === 'untrusted') return unnamed;
    const node = twin === undefined ? (list?.sessions[0]?.node ?? '') : nodeOfChecks(sessionValue(twin));
    const checks = sessionChecksOf(view, node);
    if (checks.length > 0) return { node, checks };
    return [...view.byIndex(Kind.preparedQuery, id)].some(({ value }) => value !== null)
      ? unnamed
      : undefined;
  };
  const [, action, name] = /^\/v1\/session\/(create$|destroy\/(.*))/.exec(path) ?? [];
  if (method !== 'PUT' || action === undefined) return send();
  // Once a session has ended, nobody knows its node.
  const ofEnded = name !== undefined && readers.listen() ? await dependentsOf(name) : unnamed;
  const reply = await send();
  if (reply.status !== 200 || !readers.listen()) return reply;
  const changed = name === undefined ? await dependentsOf(createdId(reply.body)) : ofEnded;
  if (changed !== undefined) await readers.tell(changed);
  return reply;
}

/** Whether these changes of a node may have ended a session at Consul on which other entries of the catalog depend. */
export function mayEndDependents(
  view: ReadView,
  node: string,
  written: readonly MirrorRecord[],
  hasRemovals: boolean,
): boolean {
  const isCritical = ({ kind, value }: MirrorRecord): boolean =>
    kind === Kind.check && value !== null && decodeValue<CheckValue>(value).status === 'critical';
  const endsSessions = hasRemovals || written.some(isCritical);
  return (
    endsSessions &&
    (allPreparedQueries(view).some(({ ix }) => ix !== null) || sessionChecksOf(view, node).length > 0)
  );
}

function sessionChecksOf(view: ReadView, node: string): readonly string[] {
  return [...checksOfNode(view, node)]
    .filter(({ value }) => value !== null)
    .map(checkValue)
    .flatMap(({ type, checkId }) => (type === 'session' ? checkId : []));
}
