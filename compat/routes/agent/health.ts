import type { CheckValue, ServiceValue } from '../../../src/state/values.ts';
import { isMaintenanceId } from '../../agent/local-entries.ts';
import { renderJson } from '../../wire/go-json.ts';
import { failure, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { agentServiceJson, clientCheckRow, jsonReply } from './json.ts';
import { ofThisAgent } from './common.ts';
import type { AgentRouteContext } from '../context.ts';
import { lacks } from '../../acl/permissions.ts';
import type { AgentRoute } from '../route.ts';

type Aggregated = 'passing' | 'warning' | 'critical' | 'maintenance';

const statusCodes: Readonly<Record<Aggregated, number>> = {
  passing: 200,
  warning: 429,
  critical: 503,
  maintenance: 503,
};

interface ServiceHealth {
  readonly status: Aggregated;
  readonly checks: readonly CheckValue[];
}

/** The checks of a service and its node, and the worst status among them. Maintenance is worse than critical. */
function healthOf(service: ServiceValue, all: Iterable<CheckValue>): ServiceHealth {
  const checks = [...all].filter(({ serviceId }) => serviceId === '' || serviceId === service.id);
  return { status: aggregate(checks), checks };
}

function aggregate(checks: readonly CheckValue[]): Aggregated {
  if (checks.some(({ checkId }) => isMaintenanceId(checkId))) return 'maintenance';
  for (const status of ['critical', 'warning'] as const) {
    if (checks.some((check) => check.status === status)) return status;
  }
  return 'passing';
}

function healthJson(service: ServiceValue, { status, checks }: ServiceHealth, datacenter: string): string {
  return (
    `{"AggregatedStatus":"${status}","Service":${agentServiceJson(service, datacenter)},` +
    `"Checks":${renderJson(checks.map(clientCheckRow))}}`
  );
}

function wantsText(request: ApiRequest): boolean {
  const accepted = request.header('accept');
  return accepted?.startsWith('text/plain') === true || request.query.get('format') === 'text';
}

function withReason(reply: Reply, reason: string): Reply {
  return { ...reply, headers: { 'X-Consul-Reason': reason } };
}

function textReply(status: number, text: string): Reply {
  return withReason({ kind: 'reply', status, body: text, contentType: 'text/plain' }, text);
}

/** GET /v1/agent/health/service/id/:id — 200, 429 or 503, by the health of one instance of this agent. */
function healthById(request: ApiRequest, { agent, gateway }: AgentRouteContext): RouteResult {
  const { rest: id, query } = request;
  // All versions of Consul respond with 500 in this case, though they mean 400.
  if (id === '') return failure(500, 'Missing serviceID');
  const pretty = query.has('pretty');
  const service = agent.local.services().get(id);
  if (service === undefined) {
    const reason = `ServiceId ${id} not found`;
    if (wantsText(request)) return textReply(404, reason);
    const body = '{"AggregatedStatus":"critical","Service":null,"Checks":null}';
    return withReason(jsonReply(body, pretty, 404), reason);
  }
  const refusal = lacks(request.caller, 'service', 'read', service.service);
  if (refusal !== undefined) return refusal;
  const health = healthOf(service, agent.local.checks().values());
  const code = statusCodes[health.status];
  if (wantsText(request)) return textReply(code, health.status);
  return withReason(jsonReply(healthJson(service, health, gateway.datacenter), pretty, code), health.status);
}

/** GET /v1/agent/health/service/name/:name — the worst health among this agent's instances of a service. */
function healthByName(request: ApiRequest, { agent, gateway }: AgentRouteContext): RouteResult {
  const { rest: name, query } = request;
  if (name === '') return failure(500, 'Missing service Name');
  const refusal = lacks(request.caller, 'service', 'read', name);
  if (refusal !== undefined) return refusal;
  let code = 404;
  let reason = `ServiceName ${name} Not Found`;
  const rows: string[] = [];
  const checks = agent.local.checks();
  for (const service of agent.local.services().values()) {
    if (service.service !== name) continue;
    const health = healthOf(service, checks.values());
    rows.push(healthJson(service, health, gateway.datacenter));
    const own = statusCodes[health.status];
    // The first instance replaces "not found"; a worse one replaces a better one.
    if (rows.length > 1 && own <= code) continue;
    code = own;
    reason = health.status;
  }
  if (wantsText(request)) return textReply(code, reason);
  return withReason(jsonReply(`[${rows.join(',')}]`, query.has('pretty'), code), reason);
}

export const agentHealthRoutes: readonly AgentRoute[] = [
  {
    path: '/v1/agent/health/service/id/',
    methods: { GET: ofThisAgent(healthById) },
    common: 'none',
    statusShowsHealth: true,
    state: 'same',
  },
  {
    path: '/v1/agent/health/service/name/',
    methods: { GET: ofThisAgent(healthByName) },
    common: 'none',
    statusShowsHealth: true,
    state: 'same',
  },
];
