import { groupRow } from '../../fleet/fleet-json.ts';
import { failure, json, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { decodeBody, undecodable } from '../catalog/write.ts';
import type { RouteContext } from '../context.ts';
import { needsOperator } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';

/** GET /v1/grapevine/groups — all groups with their servers and leaders, sorted by name. */
function listRoute({ query }: ApiRequest, { agent }: RouteContext): RouteResult {
  return json(agent.fleet.groups.list().map(groupRow), query.has('pretty'));
}

/**
 * PUT /v1/grapevine/groups/create `{"Name":"eu","Region":"eu","Servers":["a","b","c"]}` — responds with the group once it has
 * a leader. It owns no zone yet. Every field may be left out.
 */
function createRoute(request: ApiRequest, { agent }: RouteContext): RouteResult {
  const body = decodeBody(request, 'grapevine.Group');
  if (!body.ok) return body.error;
  const fields = body.value;
  const [name, region] = [fields.string('Name'), fields.string('Region')];
  const servers = fields.array('Servers').map((server) => {
    if (typeof server === 'string') return server;
    fields.fail('json: cannot unmarshal into Go struct field Group.Servers of type string');
    return '';
  });
  if (fields.problem !== undefined) return undecodable(fields.problem);
  const reply = agent.fleet.groups
    .create({ name, region, servers })
    .then((made) =>
      'kind' in made ? failure(made.status, made.message) : json(groupRow(made), request.query.has('pretty')),
    );
  return { kind: 'deferred', reply };
}

/** PUT /v1/grapevine/groups/dissolve `{"Name":"eu","Gateway":"a"}` — gives the group's zones and sessions to one gateway. */
function dissolveRoute(request: ApiRequest, { agent }: RouteContext): RouteResult {
  const body = decodeBody(request, 'grapevine.Dissolution');
  if (!body.ok) return body.error;
  const fields = body.value;
  const [name, gateway] = [fields.string('Name'), fields.string('Gateway')];
  if (fields.problem !== undefined) return undecodable(fields.problem);
  if (name === '') return failure(400, 'Missing group name: set Name');
  if (gateway === '') return failure(400, 'Missing gateway name: set Gateway to the new owner of the zones');
  const reply = agent.fleet.groups
    .dissolve(name, gateway)
    .then((outcome) =>
      outcome.kind === 'done' ? json(true, false) : failure(outcome.status, outcome.message),
    );
  return { kind: 'deferred', reply };
}

/** PUT /v1/grapevine/groups/resize?name=eu&size=5 — the group's leader then gives seats to spares, or takes seats away. */
function resizeRoute({ query }: ApiRequest, { agent }: RouteContext): RouteResult {
  const reply = agent.fleet.groups
    .resize(query.get('name') ?? '', Number(query.get('size')))
    .then((outcome) =>
      outcome.kind === 'done' ? json(true, false) : failure(outcome.status, outcome.message),
    );
  return { kind: 'deferred', reply };
}

const own = {
  common: 'none',
  guard: needsOperator,
  state: 'differs',
  note: "Grapevine's own, not Consul's: servers that own zones together, see zones.md.",
} as const satisfies Partial<Route>;

export const groupRoutes: readonly Route[] = [
  { path: '/v1/grapevine/groups', methods: { GET: listRoute }, ...own },
  { path: '/v1/grapevine/groups/create', methods: { PUT: createRoute }, ...own },
  { path: '/v1/grapevine/groups/resize', methods: { PUT: resizeRoute }, ...own },
  { path: '/v1/grapevine/groups/dissolve', methods: { PUT: dissolveRoute }, ...own },
];
