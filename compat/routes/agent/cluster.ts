import type { MemberInfo } from '../../agent/agent-port.ts';
import { memberShape } from '../../filter/endpoint-shapes.ts';
import { empty, failure, json, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { filterOf, isReply, laterOutcome } from './common.ts';
import type { AgentRouteContext } from '../context.ts';
import { needsAgent, needsOperator, Visible } from '../../acl/permissions.ts';
import type { AgentRoute } from '../route.ts';

/** A member as Consul shows it. The protocol numbers are those that Consul's servers have had since 0.8. */
export function memberRow({ name, address, port, tags, status }: MemberInfo) {
  return {
    Name: name,
    Addr: address,
    Port: port,
    Tags: tags,
    Status: status,
    ProtocolMin: 1,
    ProtocolMax: 5,
    ProtocolCur: 2,
    DelegateMin: 2,
    DelegateMax: 5,
    DelegateCur: 4,
  };
}

const allSegments = '_all';

/** GET /v1/agent/members?wan=1&segment=…&filter=… */
function listMembers(
  request: ApiRequest,
  { agent: { cluster }, lightAgents }: AgentRouteContext,
): RouteResult {
  const { query } = request;
  const wan = query.get('wan') !== '';
  const segment = query.get('segment');
  if (segment !== '' && segment !== allSegments) {
    if (wan) return failure(400, 'Cannot provide a segment with wan=true');
    return failure(500, 'Network segments are not supported in this version of Consul');
  }
  const keep = filterOf(request, memberShape);
  if (isReply(keep)) return keep;
  const visible = new Visible(request.caller);
  const all = [...cluster.members(wan), ...(wan ? [] : (lightAgents?.members() ?? []))];
  const members = all.filter(({ name }) => visible.sees('node', name));
  return { ...json(members.map(memberRow).filter(keep), query.has('pretty')), ...visible.headers };
}

/** PUT /v1/agent/join/:address?wan=1 */
function join({ rest: address, query }: ApiRequest, { agent }: AgentRouteContext): RouteResult {
  return laterOutcome(agent.cluster.join(address, query.get('wan') !== ''));
}

/** PUT /v1/agent/leave — responds when the other members know, and before the gateway stops. */
function leave({ query }: ApiRequest, { agent: { control } }: AgentRouteContext): RouteResult {
  const checked = query.has('force') ? undefined : control.leaveProblem?.();
  const reply = Promise.resolve(checked).then((problem) =>
    problem === undefined ? control.leave().then(() => empty) : failure(409, problem),
  );
  return { kind: 'deferred', reply };
}

/** PUT /v1/agent/force-leave/:node?prune */
function forceLeave(
  { rest: node, query }: ApiRequest,
  { agent, lightAgents }: AgentRouteContext,
): RouteResult {
  const removed = lightAgents?.forceLeave(node);
  if (removed !== undefined) return { kind: 'deferred', reply: removed.then(() => empty) };
  return laterOutcome(agent.cluster.forceLeave(node, query.has('prune')));
}

/** PUT /v1/agent/reload — the same as SIGHUP. */
function reload(_request: ApiRequest, { agent }: AgentRouteContext): RouteResult {
  return laterOutcome(agent.control.reload());
}

export const agentClusterRoutes: readonly AgentRoute[] = [
  {
    path: '/v1/agent/members',
    methods: { GET: listMembers },
    common: 'none',
    state: 'differs',
    note: 'A gateway shows as a member of role `consul`, with the build tag `1.21.4:grapevine`. A light agent has the role `node` and port 0.',
  },
  {
    path: '/v1/agent/join/',
    guard: needsAgent,
    methods: { PUT: join },
    common: 'none',
    state: 'same',
  },
  {
    path: '/v1/agent/leave',
    guard: needsAgent,
    methods: { PUT: leave },
    common: 'none',
    state: 'differs',
    note: 'Answers before the gateway stops; Consul answers while it stops. Without `?force` it gets 409 while the gateway may have the only copy of a write.',
  },
  {
    path: '/v1/agent/force-leave/',
    guard: needsOperator,
    methods: { PUT: forceLeave },
    common: 'none',
    state: 'same',
  },
  { path: '/v1/agent/reload', guard: needsAgent, methods: { PUT: reload }, common: 'none', state: 'same' },
];
