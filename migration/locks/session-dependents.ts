// The start and the end of a session can change Consul's catalog: checks of type `session` follow it, and its prepared queries end with it.

import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { checksOfNode, checkValue } from '../../src/state/catalog/catalog.ts';
import { allPreparedQueries } from '../../src/state/catalog/prepared-queries.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { canonicalSessionId, sessionIdProblem } from '../../src/state/sessions/id.ts';
import { getSession, nodeOfChecks } from '../../src/state/sessions/sessions.ts';
import type { ReadView } from '../../src/state/store.ts';
import { decodeValue, type CheckValue } from '../../src/state/values.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { createdId, type SourceSessions } from './source-sessions.ts';

/** The servers that serve reads from the copy of the catalog. */
export interface CopyReaders {
  /** Whether they must hear of a change before its client gets the response. */
  readonly isAnnouncing: boolean;
  announce(stored: undefined): Promise<void>;
}

/** How long a client waits for Consul to name the node of a session without a twin. After that, the session may have dependents. */
const lookUpMsMax = 1000;

/** Sends a client's request about sessions to Consul, and tells the readers if it may have changed the catalog. */
export async function tellingReaders(
  { gateway, source }: { readonly gateway: GatewayPort; readonly source: SourceSessions },
  { method, path }: ApiRequest,
  send: () => Promise<ProxiedReply>,
  readers: CopyReaders,
): Promise<ProxiedReply> {
  const { view, clock } = gateway;
  const hasDependents = async (name: string | undefined): Promise<boolean> => {
    if (name === undefined || sessionIdProblem(name) !== undefined) return false;
    const id = canonicalSessionId(name);
    if ([...view.byIndex(Kind.preparedQuery, id)].some(({ value }) => value !== null)) return true;
    const node = nodeOfTwin(view, id);
    if (node !== undefined) return hasSessionCheck(view, node);
    const list = await inTime(clock, lookUpMsMax, source.info(id));
    return list?.kind !== 'sessions' || list.sessions.some((session) => hasSessionCheck(view, session.node));
  };
  const [, action, ended] = /^\/v1\/session\/(create$|destroy\/(.*))/.exec(path) ?? [];
  if (method !== 'PUT' || action === undefined) return send();
  // Once a session has ended, nobody knows its node.
  const hadDependents = ended !== undefined && (!readers.isAnnouncing || (await hasDependents(ended)));
  const reply = await send();
  if (reply.status !== 200 || !readers.isAnnouncing) return reply;
  if (ended === undefined ? await hasDependents(createdId(reply.body)) : hadDependents)
    await readers.announce(undefined);
  return reply;
}

/** Whether these changes of a node may have ended a session at Consul on which other entries of the catalog depend. */
export function mayEndDependents(
  view: ReadView,
  node: string,
  written: readonly MirrorRecord[],
  isRemoval: boolean,
): boolean {
  const isCritical = ({ kind, value }: MirrorRecord): boolean =>
    kind === Kind.check && value !== null && decodeValue<CheckValue>(value).status === 'critical';
  const mayBeOnNode = (session: string | null): boolean =>
    session !== null && (nodeOfTwin(view, session) ?? node).toLowerCase() === node.toLowerCase();
  return (
    (isRemoval || written.some(isCritical)) &&
    (allPreparedQueries(view).some(({ ix }) => mayBeOnNode(ix)) || hasSessionCheck(view, node))
  );
}

function nodeOfTwin(view: ReadView, id: string): string | undefined {
  const twin = getSession(view, id);
  return twin && nodeOfChecks(sessionValue(twin));
}

function hasSessionCheck(view: ReadView, node: string): boolean {
  return [...checksOfNode(view, node)].some(
    (row) => row.value !== null && checkValue(row).type === 'session',
  );
}
