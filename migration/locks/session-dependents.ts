// The start and the end of a session can change Consul's catalog: checks of type `session` follow it, and its prepared queries end with it.

import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { checksOfNode, checkValue } from '../../src/state/catalog/catalog.ts';
import { Kind } from '../../src/state/kinds.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { canonicalSessionId, sessionIdProblem } from '../../src/state/sessions/id.ts';
import { getSession, nodeOfChecks } from '../../src/state/sessions/sessions.ts';
import type { ReadView } from '../../src/state/store.ts';
import { createdId, type SourceSessions } from './source-sessions.ts';

/** Sends a client's request about sessions to Consul. If it may have changed the catalog, the reply waits for `onChange`. */
export async function watchingDependents(
  { view, source }: { readonly view: ReadView; readonly source: SourceSessions },
  { method, path }: ApiRequest,
  send: () => Promise<ProxiedReply>,
  onChange: () => Promise<void>,
): Promise<ProxiedReply> {
  const hasDependents = async (name: string | undefined): Promise<boolean> => {
    if (method !== 'PUT' || name === undefined || sessionIdProblem(name) !== undefined) return false;
    const id = canonicalSessionId(name);
    if (Iterator.from(view.byIndex(Kind.preparedQuery, id)).some(({ value }) => value !== null)) return true;
    const twin = getSession(view, id);
    if (twin !== undefined) return hasSessionCheck(view, nodeOfChecks(sessionValue(twin)));
    const list = await source.info(id);
    return list.kind === 'untrusted' || list.sessions.some(({ node }) => hasSessionCheck(view, node));
  };
  const hadDependents = await hasDependents(/^\/v1\/session\/destroy\/(.*)$/.exec(path)?.[1]);
  const reply = await send();
  if (reply.status !== 200) return reply;
  if (hadDependents || (path === '/v1/session/create' && (await hasDependents(createdId(reply.body)))))
    await onChange();
  return reply;
}

function hasSessionCheck(view: ReadView, node: string): boolean {
  return Iterator.from(checksOfNode(view, node)).some(
    (row) => row.value !== null && checkValue(row).type === 'session',
  );
}
