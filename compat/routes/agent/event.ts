import { eventsTopic } from '../../events/event-log.ts';
import { eventIndex, eventProblem, type UserEvent } from '../../events/user-event.ts';
import { indentJson } from '../../wire/go-indent.ts';
import { renderJson } from '../../wire/go-json.ts';
import { failure, jsonType, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { base64 } from '../../wire/kv-json.ts';
import { deferredReply } from '../deferred-reply.ts';
import type { AgentRouteContext } from '../context.ts';
import { isOtherDatacenter, noPathToDatacenter } from '../datacenter.ts';
import { lacks, Visible } from '../../acl/permissions.ts';
import type { AgentRoute } from '../route.ts';

/** PUT /v1/event/fire/:name — the body is the payload. */
function fireRoute(request: ApiRequest, context: AgentRouteContext): RouteResult {
  const { rest: name, query, body } = request;
  if (name === '') return failure(400, 'Missing name');
  const refusal = lacks(request.caller, 'event', 'write', name);
  if (refusal !== undefined) return refusal;
  const event: UserEvent = {
    id: context.newId(),
    name,
    payload: body,
    nodeFilter: query.get('node'),
    serviceFilter: query.get('service'),
    tagFilter: query.get('tag'),
    version: 1,
    lTime: 0,
  };
  const problem = eventProblem(event);
  if (problem !== undefined) return deferredReply(failure(500, problem));
  // An event is sent at once and cannot be taken back, so the datacenter must be checked first.
  if (isOtherDatacenter(request, context)) return deferredReply(noPathToDatacenter);
  context.events.fire(event);
  const rendered = renderEvent(event);
  const text = query.has('pretty') ? indentJson(rendered) : rendered;
  return deferredReply({ kind: 'reply', status: 200, body: text, contentType: jsonType });
}

/** GET /v1/event/list — blocks until the newest event is not the one that `index` stands for. */
function listRoute({ query, caller }: ApiRequest, context: AgentRouteContext): RouteResult {
  const name = query.get('name');
  const pretty = query.has('pretty');
  return {
    kind: 'read',
    key: `events${pretty ? '-p' : ''}:${caller.shares}:${name}`,
    wakesOn: 'difference',
    agentLocal: true,
    evaluate: (_view, dependencies) => {
      dependencies.add(eventsTopic);
      const visible = new Visible(caller);
      const events = context.events.list(name).filter((event) => visible.sees('event', event.name));
      const last = events.at(-1);
      const body = `[${events.map(renderEvent).join(',')}]`;
      return {
        status: 200,
        body: pretty ? indentJson(body) : body,
        contentType: jsonType,
        index: last === undefined ? 1 : eventIndex(last.id),
        ...visible.headers,
      };
    },
  };
}

function renderEvent(event: UserEvent): string {
  return renderJson({
    ID: event.id,
    Name: event.name,
    Payload: event.payload.length === 0 ? null : base64(event.payload),
    NodeFilter: event.nodeFilter,
    ServiceFilter: event.serviceFilter,
    TagFilter: event.tagFilter,
    Version: event.version,
    LTime: event.lTime,
  });
}

export const eventRoutes: readonly AgentRoute[] = [
  {
    path: '/v1/event/fire/',
    methods: { PUT: fireRoute },
    common: 'dc',
    bodyValuesMax: Infinity,
    enterprise: 'ignored',
    state: 'same',
  },
  {
    path: '/v1/event/list',
    methods: { GET: listRoute },
    common: 'read',
    enterprise: 'ignored',
    state: 'same',
  },
];
