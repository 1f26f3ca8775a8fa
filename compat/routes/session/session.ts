import { IndexMax } from '../../../src/state/catalog/reads.ts';
import type { CommandOutcome } from '../../../src/state/command.ts';
import type { Dependencies } from '../../../src/state/topics.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { canonicalSessionId, sessionIdProblem } from '../../../src/state/sessions/id.ts';
import { sessionValue } from '../../../src/state/sessions/health.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import type { Row, RowView, ScannedRow } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import type { Caller } from '../../acl/access-control.ts';
import { indentJson } from '../../wire/go-indent.ts';
import { renderJson } from '../../wire/go-json.ts';
import { failure, json, jsonType } from '../../wire/http.ts';
import type { ApiRequest, Read, Reply, RouteResult } from '../../wire/http.ts';
import { refusalReply } from '../../wire/refusal-reply.ts';
import { deferredReply } from '../deferred-reply.ts';
import { eachLive, enclosed, readInSteps, type JsonSteps } from '../../wire/stepped-answer.ts';
import type { RouteContext } from '../context.ts';
import { isOtherDatacenter, noPathToDatacenter } from '../datacenter.ts';
import { askingNode } from '../asking-node.ts';
import { lacks, Visible } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';
import { decodeSession, sessionTtlMs } from './decode.ts';
import { onceFound } from './once-found.ts';

/** The node against which permissions on a session are checked. For a session that came from Consul, it is its node at Consul. */
function nodeOfPermissions(row: ScannedRow): string {
  const { sourceNode, node } = sessionValue(row);
  return sourceNode ?? node;
}

const missingSession = failure(400, 'Missing session');

function createRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const session = decodeSession(request.body, {
    id: context.newId(),
    node: askingNode(request, context),
    ttlMsMin: context.limits.sessionTtlMsMin,
  });
  if (!session.ok) return session.error;
  const { id, node } = session.value;
  const refusal = lacks(request.caller, 'session', 'write', node);
  if (refusal !== undefined) return refusal;
  return {
    kind: 'write',
    command: { kind: 'session-create', session: session.value },
    reply: (outcome) => created(outcome, id, request.query.has('pretty')),
  };
}

function created(outcome: CommandOutcome, id: string, pretty: boolean): Reply {
  if (outcome.kind === 'refused' || outcome.kind === 'not-owned') return refusalReply(outcome);
  return json({ ID: id }, pretty);
}

/** PUT /v1/session/destroy/:id — `true`, also for an unknown session. */
function destroyRoute({ rest: id, query, caller }: ApiRequest, { view }: RouteContext): RouteResult {
  if (id === '') return missingSession;
  if (!isSessionId(id)) return deferredReply(json(true, query.has('pretty')));
  const existing = getSession(view, canonicalSessionId(id));
  const refusal = existing && lacks(caller, 'session', 'write', nodeOfPermissions(existing));
  if (refusal !== undefined) return refusal;
  return {
    kind: 'write',
    command: { kind: 'session-destroy', id: canonicalSessionId(id) },
    reply: (outcome) => {
      if (outcome.kind === 'refused' || outcome.kind === 'not-owned') return refusalReply(outcome);
      return json(true, query.has('pretty'));
    },
  };
}

function renewRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { rest: id, query } = request;
  if (id === '') return missingSession;
  // A renewal takes effect at once, so the datacenter must be checked first.
  if (isOtherDatacenter(request, context)) return deferredReply(noPathToDatacenter);
  const row = isSessionId(id) ? getSession(context.view, id) : undefined;
  const gone = failure(404, `Session id '${id}' not found`);
  if (row === undefined) return deferredReply(gone);
  const refusal = lacks(request.caller, 'session', 'write', nodeOfPermissions(row));
  if (refusal !== undefined) return refusal;
  const done: Reply = {
    kind: 'reply',
    status: 200,
    body: list([row], query.has('pretty')),
    contentType: jsonType,
  };
  if (sessionTtlMs(sessionValue(row).ttl) === 0) return deferredReply(done);
  const renewed = context.sessions.renew(canonicalSessionId(id));
  if (typeof renewed === 'boolean') return deferredReply(renewed ? done : gone);
  const reply = renewed.then((is) => (is === true ? done : is === false ? gone : failure(500, is.problem)));
  return { kind: 'deferred', reply };
}

function infoRoute({ rest: id, query, caller }: ApiRequest): RouteResult {
  if (id === '') return missingSession;
  const pretty = query.has('pretty');
  const scope = sessionScope(id);
  const key = scope.id;
  const info = read(caller, `info:${key}`, pretty, (view, dependencies) => {
    dependencies.add(topic.session(key));
    const row = view.get(Kind.session, key);
    return row?.value ? [row] : [];
  });
  return { ...info, scope };
}

function sessionScope(id: string): { readonly kind: 'sessions'; readonly id: string } {
  return { kind: 'sessions', id: isSessionId(id) ? canonicalSessionId(id) : '' };
}

function nodeRoute({ rest: node, query, caller }: ApiRequest): RouteResult {
  if (node === '') return failure(400, 'Missing node name');
  return read(caller, `node:${node.toLowerCase()}`, query.has('pretty'), (view, dependencies, index) => {
    dependencies.add(topic.sessionsOfNode(node));
    index.raise(view.deletedIndex(Kind.session, node.toLowerCase()));
    return view.liveByIndex(Kind.session, node.toLowerCase());
  });
}

function listRoute({ query, caller }: ApiRequest): RouteResult {
  const pretty = query.has('pretty');
  const all = readInSteps(`sessions:${pretty}:${caller.shares}`, pretty, function* (view, dependencies) {
    dependencies.add(topic.sessions);
    const index = view.tableIndex(Kind.session);
    const visible = new Visible(caller);
    yield* renderSeen(view.live(Kind.session), visible);
    return { index, ...visible.headers };
  });
  return { ...all, scope: { kind: 'sessions' } };
}

/** `find` returns sessions in the order of their ids. */
function read(
  caller: Caller,
  key: string,
  pretty: boolean,
  find: (view: RowView, dependencies: Dependencies, index: IndexMax) => Iterable<Row>,
): Read {
  const readKey = `session-${pretty ? 'p' : ''}:${caller.shares}:${key}`;
  const sessions = readInSteps(readKey, pretty, function* (view, dependencies) {
    const [index, visible] = [new IndexMax(), new Visible(caller)];
    yield* renderSeen(index.adding(find(view, dependencies, index)), visible);
    return { index: index.orTableIndex(view, Kind.session), ...visible.headers };
  });
  return { ...sessions, scope: { kind: 'sessions' } };
}

function renderSeen(rows: Iterable<ScannedRow>, visible: Visible): JsonSteps {
  const seen = eachLive(rows, (row) =>
    visible.sees('session', nodeOfPermissions(row)) ? renderSession(row) : undefined,
  );
  return enclosed('[]', seen);
}

function list(rows: readonly Row[], pretty: boolean): string {
  const body = `[${rows.map(renderSession).join(',')}]`;
  return pretty ? indentJson(body) : body;
}

function renderSession(row: ScannedRow): string {
  const session = sessionValue(row);
  return renderJson({
    ID: session.id,
    Name: session.name,
    Node: session.node,
    LockDelay: session.lockDelayNs,
    Behavior: session.behavior,
    TTL: session.ttl,
    NodeChecks: session.nodeChecks,
    ServiceChecks:
      session.serviceChecks?.map(({ id, namespace }) => ({ ID: id, Namespace: namespace })) ?? null,
    Checks: session.checks,
    CreateIndex: row.createIndex,
    ModifyIndex: row.modifyIndex,
  });
}

/** Any other text names a session that does not exist. */
function isSessionId(id: string): boolean {
  return sessionIdProblem(id) === undefined;
}

export const sessionRoutes: readonly Route[] = [
  { path: '/v1/session/create', methods: { PUT: createRoute }, common: 'dc', short: true, state: 'same' },
  {
    path: '/v1/session/destroy/',
    methods: { PUT: onceFound(destroyRoute) },
    common: 'dc',
    short: true,
    state: 'same',
  },
  {
    path: '/v1/session/renew/',
    methods: { PUT: onceFound(renewRoute) },
    common: 'dc',
    short: true,
    state: 'same',
  },
  {
    path: '/v1/session/info/',
    reads: ({ rest }) => [sessionScope(rest)],
    methods: { GET: infoRoute },
    common: 'read',
    short: true,
    state: 'same',
  },
  { path: '/v1/session/node/', methods: { GET: nodeRoute }, common: 'read', short: true, state: 'same' },
  { path: '/v1/session/list', methods: { GET: listRoute }, common: 'read', state: 'same' },
];
