import { validateService } from '../../agent/registration.ts';
import { nodeServiceShape } from '../../filter/endpoint-shapes.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import { failure, jsonType, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { parseReadOptions } from '../../wire/read-options.ts';
import { contentHashOf } from './content-hash.ts';
import { agentServiceJson, agentServiceRow, jsonReply, mapJson } from './json.ts';
import { filterOf, isReply, laterOutcome, maintenanceSwitch, ofThisAgent } from './common.ts';
import { lacksForRegistration, lacksForService, ownTokenOf } from './permissions.ts';
import type { AgentRouteContext } from '../context.ts';
import { lacks, Visible } from '../../acl/permissions.ts';
import type { AgentRoute } from '../route.ts';

/**
 * GET /v1/agent/services — those of this agent only. Some clients deregister all services in this list that they do
 * not know.
 */
function listServices(
  request: ApiRequest,
  { agent, gateway: { datacenter } }: AgentRouteContext,
): RouteResult {
  const { query } = request;
  const keep = filterOf(request, nodeServiceShape);
  if (isReply(keep)) return keep;
  const visible = new Visible(request.caller);
  const shown = [...agent.local.services()]
    .filter(([, service]) => visible.sees('service', service.service))
    .filter(([, service]) => !query.has('filter') || keep(agentServiceRow(service, datacenter)));
  const entries = shown.map(([id, service]) => [id, agentServiceJson(service, datacenter)] as const);
  return { ...jsonReply(mapJson(entries), query.has('pretty')), ...visible.headers };
}

/** GET /v1/agent/service/:id — with `?hash=` it blocks until the hash of the response is another one. */
function readService(request: ApiRequest, context: AgentRouteContext): RouteResult {
  const { monoMs, limits } = context;
  const options = parseReadOptions(request, limits.waits);
  if (!options.ok) return options.error;
  const hash = request.query.get('hash');
  const present = serviceAnswer(request, context);
  if (hash === '' || present.hash !== hash) return present.reply;
  const gone = new AbortController();
  const endMs = monoMs() + options.value.waitMs;
  return {
    kind: 'deferred',
    reply: waitForService(request, context, { hash, endMs, gone: gone.signal }),
    cancel: () => gone.abort(),
  };
}

async function waitForService(
  request: ApiRequest,
  context: AgentRouteContext,
  until: { readonly hash: string; readonly endMs: number; readonly gone: AbortSignal },
): Promise<Reply> {
  const { agent, monoMs } = context;
  for (;;) {
    await agent.local.servicesChanged(Math.max(0, until.endMs - monoMs()), until.gone);
    const present = serviceAnswer(request, context);
    if (present.hash !== until.hash || monoMs() >= until.endMs || until.gone.aborted) return present.reply;
  }
}

function serviceAnswer(
  { rest: id, query, caller }: ApiRequest,
  { agent: { local }, gateway }: AgentRouteContext,
): { readonly hash: string; readonly reply: Reply } {
  const service = local.services().get(id);
  if (service === undefined) return { hash: '', reply: failure(404, `unknown service ID: ${id}`) };
  const refusal = lacks(caller, 'service', 'read', service.service);
  if (refusal !== undefined) return { hash: '', reply: refusal };
  const hash = contentHashOf(service);
  const reply = jsonReply(agentServiceJson(service, gateway.datacenter, hash), query.has('pretty'));
  return { hash, reply: { ...reply, contentType: jsonType, headers: { 'X-Consul-Contenthash': hash } } };
}

/** PUT /v1/agent/service/register */
function registerService(request: ApiRequest, context: AgentRouteContext): RouteResult {
  const { local } = context.agent;
  const body = decodeJsonBody(request.body);
  if (!body.ok) return failure(400, `Request decode failed: ${body.error}`);
  const admitted = validateService(body.value, 'api', { remoteScripts: local.remoteScripts });
  if (!admitted.ok) return failure(admitted.error.status, admitted.error.body);
  const refusal = lacksForRegistration(request, context, admitted.value);
  if (refusal !== undefined) return refusal;
  const { query } = request;
  const replace = query.get('replace-existing-checks');
  const replaceChecks = query.has('replace-existing-checks') && (replace === '' || replace === 'true');
  const token = ownTokenOf(request, context.acl);
  return laterOutcome(local.registerService({ ...admitted.value, replaceChecks }, token));
}

/** PUT /v1/agent/service/deregister/:id */
function deregisterService(request: ApiRequest, { agent }: AgentRouteContext): RouteResult {
  const { rest: id } = request;
  return lacksForService(request, { agent }, id) ?? laterOutcome(agent.local.deregisterService(id));
}

/** PUT /v1/agent/service/maintenance/:id?enable=…&reason=… */
function serviceMaintenance(request: ApiRequest, { agent }: AgentRouteContext): RouteResult {
  const { local } = agent;
  const { rest: id, query } = request;
  if (id === '') return failure(400, 'Missing service ID');
  const enable = maintenanceSwitch(request);
  if (isReply(enable)) return enable;
  const refusal = lacksForService(request, { agent }, id);
  if (refusal !== undefined) return refusal;
  return laterOutcome(enable ? local.setMaintenance(id, query.get('reason')) : local.clearMaintenance(id));
}

/** PUT /v1/agent/maintenance?enable=…&reason=… */
function nodeMaintenance(request: ApiRequest, { agent: { local }, gateway }: AgentRouteContext): RouteResult {
  const enable = maintenanceSwitch(request);
  if (isReply(enable)) return enable;
  const refusal = lacks(request.caller, 'node', 'write', gateway.nodeName);
  if (refusal !== undefined) return refusal;
  return laterOutcome(
    enable ? local.setMaintenance(undefined, request.query.get('reason')) : local.clearMaintenance(undefined),
  );
}

export const agentServiceRoutes: readonly AgentRoute[] = [
  {
    path: '/v1/agent/services',
    methods: { GET: ofThisAgent(listServices) },
    common: 'none',
    state: 'same',
  },
  {
    path: '/v1/agent/service/',
    methods: { GET: ofThisAgent(readService) },
    common: 'none',
    short: true,
    state: 'same',
  },
  {
    path: '/v1/agent/service/register',
    methods: { PUT: ofThisAgent(registerService) },
    common: 'none',
    short: true,
    state: 'differs',
    note:
      'Answers once the service is on disk and in the catalog. Refuses `Connect.SidecarService` and the ids `consul` ' +
      'and `serfHealth`. Of ids that differ only in case, the catalog shows the last.',
  },
  {
    path: '/v1/agent/service/deregister/',
    methods: { PUT: ofThisAgent(deregisterService) },
    common: 'none',
    short: true,
    state: 'same',
  },
  {
    path: '/v1/agent/service/maintenance/',
    methods: { PUT: ofThisAgent(serviceMaintenance) },
    common: 'none',
    short: true,
    state: 'same',
  },
  {
    path: '/v1/agent/maintenance',
    methods: { PUT: ofThisAgent(nodeMaintenance) },
    common: 'none',
    state: 'same',
  },
];
