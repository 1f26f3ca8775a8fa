import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { Visible } from '../../compat/acl/permissions.ts';
import { json, type ApiRequest, type Reply, type RouteResult } from '../../compat/wire/http.ts';
import { Query } from '../../compat/wire/query.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { Kind } from '../../src/state/kinds.ts';
import { clientRules } from '../../src/state/migration/phases.ts';
import type { SessionStrategy } from '../locks/session-pairs.ts';
import type { PartContext } from '../ports/parts.ts';
import { replyOf } from './replies.ts';

/** An entry of Consul's `/v1/session/list`. */
interface ListedSession {
  readonly ID: string;
  readonly Name: string;
  readonly Node: string;
  readonly TTL: string;
  readonly Behavior: string;
}

/**
 * `/v1/grapevine/locks` while sessions are Consul's: its list of sessions, each with the keys that this gateway's copy shows
 * as locked by it. Consul itself names locked keys only in a list of all keys and values. Keys in `passthrough` have no copy,
 * which `KeysComplete: false` says. `KeyCount` includes the keys that the token may not read.
 * Returns undefined once sessions are the gateways'.
 */
export function consulLocks(
  { request }: RoutedRequest,
  sessions: SessionStrategy,
  context: Pick<PartContext, 'gateway' | 'phases'>,
): RouteResult | undefined {
  const listed = sessions.intercept(asSessionList(request));
  if (listed === undefined) return undefined;
  const reply = listed.reply.then(replyOf).then((list) => withKeys(list, request, context));
  return { kind: 'deferred', reply, cancel: listed.cancel };
}

async function withKeys(
  list: Reply,
  request: ApiRequest,
  { gateway, phases }: Pick<PartContext, 'gateway' | 'phases'>,
): Promise<Reply> {
  if (list.status !== 200) return list;
  const listed = JSON.parse(Buffer.from(list.body).toString()) as readonly ListedSession[] | null;
  const visible = new Visible(request.caller);
  const isCopied = (key: string): boolean => phases.ofKey(key)?.phase !== 'passthrough';
  const KeysComplete = clientRules(phases.rules).every(
    ({ of, phase }) => of !== 'kv' || phase !== 'passthrough',
  );
  const holders = [];
  for (const { ID, Name, Node, TTL, Behavior } of listed ?? []) {
    const locked = [...gateway.view.byIndex(Kind.kv, ID)].filter(
      ({ key, value }) => value !== null && isCopied(key),
    );
    const Keys = locked.map(({ key }) => key).filter((key) => visible.sees('key', key));
    holders.push({ Session: ID, Name, Node, TTL, Behavior, Keys, KeysComplete, KeyCount: locked.length });
    await scheduler.pause();
  }
  return json(holders, request.query.has('pretty'));
}

/**
 * The request for Consul's sessions, with only the client's token. It accepts no compression, because this gateway reads the
 * reply.
 */
function asSessionList({ remoteAddress, token, caller }: ApiRequest): ApiRequest {
  return {
    method: 'GET',
    path: '/v1/session/list',
    rest: '',
    query: Query.empty,
    header: () => undefined,
    body: new Uint8Array(),
    remoteAddress,
    token,
    caller,
  };
}
