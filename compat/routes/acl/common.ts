import type { AuthoredCommand } from '../../../src/state/command.ts';
import type { AclCommand, AclDelete } from '../../../src/state/acl/commands.ts';
import { aclRange, entryOf, getAcl, type AclEntry, type AclTable } from '../../../src/state/acl/values.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import { renderJson, type JsonObject, type JsonValue } from '../../wire/go-json.ts';
import {
  failure,
  json,
  jsonBody,
  jsonType,
  textType,
  type Answer,
  type ApiRequest,
  type DeferredReply,
  type Read,
  type Reply,
} from '../../wire/http.ts';
import { answerInSteps, each, enclosed } from '../../wire/stepped-answer.ts';
import { refusalReply } from '../../wire/refusal-reply.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import { isOtherDatacenter, noPathToDatacenter } from '../datacenter.ts';
import { deferredReply, failedRead, unansweredHeaders } from '../deferred-reply.ts';
import { denied, type Guard } from '../../acl/permissions.ts';
import type { Handler } from '../route.ts';
import { followOfAcls } from '../../../src/state/sharing/settings.ts';
import { writtenAtHome } from './at-home.ts';
import { freshnessHeaders } from '../../wire/freshness.ts';

export const aclDisabled = failure(401, 'ACL support disabled');

/** Where ACLs are off their endpoints say so, to everybody. */
export const needsAclOn: Guard = (_, { acl }) => (acl?.isOn === true ? undefined : aclDisabled);

/** `acl`: read for GET, write for all else. */
export const needsAcl: Guard<RouteContext> = (request, context) =>
  refusalWithout(request.method === 'GET' ? 'read' : 'write', request, context);

/** For a POST that writes nothing. */
export const needsAclRead: Guard<RouteContext> = (request, context) =>
  refusalWithout('read', request, context);

function refusalWithout(
  access: 'read' | 'write',
  request: ApiRequest,
  context: RouteContext,
): Reply | undefined {
  const { caller, method } = request;
  const off = needsAclOn(request, context);
  if (off !== undefined) return off;
  if (caller.permissions.allowsPlain('acl', access)) return undefined;
  const refusal = denied(caller, 'acl', access);
  return method === 'GET' ? { ...refusal, headers: unansweredHeaders } : refusal;
}

/** A handler that takes effect before it responds, so the datacenter is looked at first. */
export function changing(
  work: (request: ApiRequest, context: RouteContext, acl: AclPort) => Promise<Reply>,
): Handler {
  return (request, context) => {
    const { acl } = context;
    if (acl === undefined) return aclDisabled;
    if (isOtherDatacenter(request, context)) return deferredReply(noPathToDatacenter);
    const written =
      followOfAcls(context.view) === undefined
        ? work(request, context, acl)
        : writtenAtHome(request, context.view, acl).then((there) => there ?? work(request, context, acl));
    return { kind: 'deferred', reply: written.then((reply) => acl.acknowledged(request, reply)) };
  };
}

/** Submits a command. Returns why it was not carried out, if so. */
export async function refusedWrite(
  acl: AclPort,
  command: AuthoredCommand<AclCommand>,
): Promise<Reply | undefined> {
  const problem = acl.writeProblem();
  if (problem !== undefined) return failure(500, problem);
  const outcome = await acl.propose(command);
  if (outcome.kind === 'not-owned') return refusalReply(outcome);
  if (outcome.kind !== 'refused') return undefined;
  const { message } = outcome;
  return failure(message.startsWith('Permission denied') ? 403 : outcome.status, message);
}

/** How often a deletion is tried again that the deciding gateway had nothing for: see `removing`. The value is an estimate. */
const deletionsMax = 20;

/**
 * Has one thing deleted. The gateway that decides may not have received yet what another one made a moment ago, a token of a
 * login for example. So "there is none" counts only once this gateway has caught up with all others, and has none either.
 */
export async function removing(
  { query }: Pick<ApiRequest, 'query'>,
  { view }: Pick<RouteContext, 'view'>,
  acl: AclPort,
  { table, id }: Pick<AclDelete, 'table' | 'id'>,
): Promise<Reply> {
  for (let attempt = 1; ; attempt++) {
    const refusal = await refusedWrite(acl, { kind: 'acl-delete', table, id });
    if (refusal === undefined) return json(true, query.has('pretty'));
    if (refusal.status !== 404 || acl.isAlone || attempt === deletionsMax) return refusal;
    const problem = await acl.catchUp();
    if (problem !== undefined) return failure(500, `No cluster leader: ${problem}`);
    if (getAcl(view, table, id) === undefined) return refusal;
  }
}

/** A list. `key` names the request among those of all endpoints, with all that the response depends on. */
export function listing(
  { query }: ApiRequest,
  key: string,
  list: (view: ReadView) => readonly JsonObject[],
): Read {
  const pretty = query.has('pretty');
  return {
    kind: 'read',
    key: `acl-${pretty ? 'p' : ''}:${key}`,
    scope: rootZone,
    evaluate: (view, dependencies) => {
      dependencies.add(topic.acl);
      const body = jsonBody(list(view), pretty);
      return { status: 200, body, contentType: jsonType, index: view.tableIndex(Kind.acl) };
    },
  };
}

/** As `listing`, in a step for each token: logins make thousands. `show` may leave a token out. */
export function tokenListing(
  { query }: ApiRequest,
  key: string,
  show: (view: ReadView, entry: AclEntry<'token'>) => JsonObject | undefined,
): Read {
  const pretty = query.has('pretty');
  const evaluate: Read['evaluate'] = (view, dependencies) =>
    answerInSteps(view, pretty, function* (snapshot) {
      dependencies.add(topic.acl);
      const items = each(snapshot.live(Kind.acl, ...aclRange('token')), (row) => {
        const entry = entryOf<'token'>(row);
        const shown = entry && show(view, entry);
        return shown && renderJson(shown);
      });
      yield* enclosed('[]', items);
      return { index: snapshot.tableIndex(Kind.acl) };
    });
  return { kind: 'read', key: `acl-${pretty ? 'p' : ''}:${key}`, scope: rootZone, evaluate };
}

/** The zone whose owner writes the access control lists. */
export const rootZone = { kind: 'key', key: '' } as const;

/** How one thing is looked up and shown. */
export interface Shown<T extends AclTable> {
  /** Names the request among those of all endpoints, with all that the response depends on. */
  readonly key: string;
  readonly find: (view: ReadView) => AclEntry<T> | undefined;
  readonly render: (view: ReadView, entry: AclEntry<T>) => JsonValue;
  /** The text of the refusal if there is no such thing. */
  readonly missing: string;
  /** Default: 404. */
  readonly missingStatus?: 403;
}

/** One thing. What is missing locally may have been made elsewhere a moment ago, so this gateway then catches up first. */
export function showing<T extends AclTable>(
  { query }: ApiRequest,
  { view, acl }: RouteContext,
  { key, find, render, missing, missingStatus }: Shown<T>,
): Read | DeferredReply {
  const pretty = query.has('pretty');
  const answer = (now: ReadView): Answer => {
    const entry = find(now);
    const index = now.tableIndex(Kind.acl);
    if (entry === undefined)
      return { status: missingStatus ?? 404, body: missing, contentType: textType, index };
    return { status: 200, body: jsonBody(render(now, entry), pretty), contentType: jsonType, index };
  };
  if (acl !== undefined && !acl.isAlone && find(view) === undefined) {
    const later = acl.catchUp().then((problem): Reply => {
      if (problem !== undefined) return failure(500, `No cluster leader: ${problem}`);
      return freshReply(answer(view));
    });
    return { kind: 'deferred', reply: later };
  }
  // As in Consul, a blocking query waits for a missing policy, but not for a missing token.
  if (find(view) === undefined) {
    if (missingStatus !== undefined) return failedRead(missingStatus, missing);
    if (!query.has('index')) return deferredReply(failure(404, missing));
  }
  return {
    kind: 'read',
    key: `acl-${pretty ? 'p' : ''}:${key}`,
    scope: rootZone,
    evaluate: (now, dependencies) => {
      dependencies.add(topic.acl);
      return answer(now);
    },
  };
}

/** What a read gave, as a reply that does not wait. */
export function freshReply({ index, ...reply }: Answer): Reply {
  return { ...reply, kind: 'reply', headers: freshHeaders(Number(index)) };
}

/** The headers of a response that is up to date. */
export function freshHeaders(index: number): Readonly<Record<string, string>> {
  return {
    'X-Consul-Index': String(Math.max(1, index)),
    ...freshnessHeaders({ knownLeader: true, lastContactMs: 0 }),
  };
}
