import { validateCheckBody } from '../../agent/registration.ts';
import { isCheckStatus, type CheckStatus } from '../../checks/thresholds.ts';
import { compileFilter } from '../../filter/filter.ts';
import { healthCheckShape } from '../../filter/endpoint-shapes.ts';
import { GoFields, renderJson } from '../../wire/go-json.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import { failure, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { agentCheckRow, jsonReply, mapJson } from './json.ts';
import { laterOutcome, ofThisAgent } from './common.ts';
import { lacksForCheck, lacksForStoredCheck, ownTokenOf } from './permissions.ts';
import type { AgentRouteContext } from '../context.ts';
import { Visible } from '../../acl/permissions.ts';
import type { AgentHandler, AgentRoute } from '../route.ts';

/** GET /v1/agent/checks */
function listChecks(request: ApiRequest, { agent }: AgentRouteContext): RouteResult {
  const { query } = request;
  const compiled = compileFilter(query.get('filter'), healthCheckShape);
  if (!compiled.ok) return failure(compiled.error.status, compiled.error.agentChecksText);
  const visible = new Visible(request.caller);
  const rows = [...agent.local.checks()]
    .filter(([, { serviceName, node }]) =>
      serviceName === '' ? visible.sees('node', node) : visible.sees('service', serviceName),
    )
    .map(([id, check]) => [id, agentCheckRow(check)] as const);
  const shown = rows.filter(([, row]) => compiled.value(row));
  const body = mapJson(shown.map(([id, row]) => [id, renderJson(row)]));
  return { ...jsonReply(body, query.has('pretty')), ...visible.headers };
}

/** PUT /v1/agent/check/register */
function registerCheck(request: ApiRequest, context: AgentRouteContext): RouteResult {
  const { local } = context.agent;
  const body = decodeJsonBody(request.body);
  if (!body.ok) return failure(400, `Request decode failed: ${body.error}`);
  const admitted = validateCheckBody(body.value, 'api', { remoteScripts: local.remoteScripts });
  if (!admitted.ok) return failure(admitted.error.status, admitted.error.body);
  const { serviceId, checkId } = admitted.value.check;
  const refusal =
    lacksForCheck(request, context, serviceId) ?? lacksForStoredCheck(request, context, checkId);
  return refusal ?? laterOutcome(local.registerCheck(admitted.value, ownTokenOf(request, context.acl)));
}

/** PUT /v1/agent/check/deregister/:id */
function deregisterCheck(request: ApiRequest, context: AgentRouteContext): RouteResult {
  const { rest: id } = request;
  return lacksForStoredCheck(request, context, id) ?? laterOutcome(context.agent.local.deregisterCheck(id));
}

/** PUT /v1/agent/check/{pass,warn,fail}/:id?note=… */
function beat(status: CheckStatus): AgentHandler {
  return ofThisAgent((request, context) => {
    const { rest: id, query } = request;
    const refusal = lacksForStoredCheck(request, context, id);
    return refusal ?? laterOutcome(context.agent.local.updateCheck(id, status, query.get('note')));
  });
}

/** PUT /v1/agent/check/update/:id with `{"Status":…,"Output":…}` */
function updateCheck(request: ApiRequest, context: AgentRouteContext): RouteResult {
  const body = decodeJsonBody(request.body);
  if (!body.ok) return failure(400, `Request decode failed: ${body.error}`);
  const fields = new GoFields(body.value, 'agent.checkUpdate');
  const status = fields.string('Status');
  const output = fields.string('Output');
  if (fields.problem !== undefined) return failure(400, `Request decode failed: ${fields.problem}`);
  if (!isCheckStatus(status)) return failure(400, `Invalid check status: '${status}'`);
  const refusal = lacksForStoredCheck(request, context, request.rest);
  return refusal ?? laterOutcome(context.agent.local.updateCheck(request.rest, status, output));
}

const beatNote =
  'Answers once a change of status is on disk. A beat that changes the output only is published late (check_update_interval).';

export const agentCheckRoutes: readonly AgentRoute[] = [
  { path: '/v1/agent/checks', methods: { GET: ofThisAgent(listChecks) }, common: 'none', state: 'same' },
  {
    path: '/v1/agent/check/register',
    methods: { PUT: ofThisAgent(registerCheck) },
    common: 'none',
    short: true,
    state: 'same',
    note: 'OSService checks ask systemd or the service manager of Windows, Docker checks the Docker at `DOCKER_HOST`.',
  },
  {
    path: '/v1/agent/check/deregister/',
    methods: { PUT: ofThisAgent(deregisterCheck) },
    common: 'none',
    short: true,
    state: 'same',
  },
  {
    path: '/v1/agent/check/pass/',
    methods: { PUT: beat('passing') },
    common: 'none',
    short: true,
    state: 'same',
    note: beatNote,
  },
  {
    path: '/v1/agent/check/warn/',
    methods: { PUT: beat('warning') },
    common: 'none',
    short: true,
    state: 'same',
    note: beatNote,
  },
  {
    path: '/v1/agent/check/fail/',
    methods: { PUT: beat('critical') },
    common: 'none',
    short: true,
    state: 'same',
    note: beatNote,
  },
  {
    path: '/v1/agent/check/update/',
    methods: { PUT: ofThisAgent(updateCheck) },
    common: 'none',
    short: true,
    state: 'same',
    note: beatNote,
  },
];
