import { migrationSource } from '../../src/state/migration/rules.ts';
import { uuidProblem } from '../../src/state/sessions/id.ts';
import {
  failure,
  json,
  jsonBody,
  jsonType,
  textType,
  type ApiRequest,
  type Method,
  type RouteResult,
} from '../wire/http.ts';
import { decodeJsonBody } from '../wire/json-body.ts';
import type { RouteContext } from './context.ts';
import { deferredReply, failedRead } from './deferred-reply.ts';
import { denied, lacks, needs, type Guard } from '../acl/permissions.ts';
import type { Handler, Route, RouteState } from './route.ts';

// Endpoints of features that Grapevine does not have. Each responds as a Consul without the feature, with a message.
// Lists are empty, and no request to change something gets a 200.

function refuse(status: number, message: string): Handler {
  return () => deferredReply(failure(status, message));
}

/** A constant response to a read, which may also be a blocking query. */
function always(status: number, body: unknown, effectiveConsistency = false): Handler {
  return ({ path, query }): RouteResult => {
    const pretty = query.has('pretty');
    return {
      kind: 'read',
      key: `refused${pretty ? '-p' : ''}:${path}`,
      effectiveConsistency,
      evaluate: () => ({
        status,
        body: typeof body === 'string' ? body : jsonBody(body, pretty),
        contentType: typeof body === 'string' ? textType : jsonType,
        index: 1,
      }),
    };
  };
}

function route(
  state: RouteState,
  path: string,
  methods: Readonly<Partial<Record<Method, Handler>>>,
  note: string,
): Route {
  const common = methods.GET === undefined ? 'none' : 'read';
  return { path, methods, common, state, note };
}

function guarded(guard: Guard, routes: readonly Route[]): readonly Route[] {
  return routes.map((each) => ({ ...each, guard }));
}

const noMesh = 'Grapevine has no service mesh';

/** Kinds of config entries that Consul's Go client 1.35 knows. Others are refused. */
const configKinds: ReadonlySet<string> = new Set([
  'service-defaults',
  'proxy-defaults',
  'service-router',
  'service-splitter',
  'service-resolver',
  'ingress-gateway',
  'terminating-gateway',
  'service-intentions',
  'mesh',
  'exported-services',
  'sameness-group',
  'control-plane-request-limit',
  'api-gateway',
  'bound-api-gateway',
  'inline-certificate',
  'file-system-certificate',
  'http-route',
  'tcp-route',
  'jwt-provider',
  'rate-limit',
  'inference-gateway',
]);

/** GET /v1/config/:kind[/:name] */
const readConfig: Handler = (request, context) => {
  const cut = request.rest.indexOf('/');
  const kind = cut < 0 ? request.rest : request.rest.slice(0, cut);
  if (kind !== '' && !configKinds.has(kind)) {
    return deferredReply(failure(500, `invalid config entry kind: ${kind}`));
  }
  if (cut < 0) return always(200, [])(request, context);
  const name = request.rest.slice(cut + 1);
  return always(404, `Config entry not found for "${kind}" / "${name}"`)(request, context);
};

/** As in Consul, an entry needs the permission on its service, its intentions or the mesh. Lists need none. */
const needsConfigEntry: Guard = ({ caller, method, rest }) => {
  const [, kind = '', name = ''] = /^([^/]+)\/(.+)$/.exec(rest) ?? [];
  if (!configKinds.has(kind)) return undefined;
  const { permissions } = caller;
  const access = method === 'GET' ? 'read' : 'write';
  if (kind === 'service-intentions') {
    return permissions.allowsIntentions(name, access) ? undefined : denied(caller, 'intention', access, name);
  }
  if (kind.startsWith('service-') || (access === 'read' && kind.endsWith('-gateway'))) {
    return lacks(caller, 'service', access, name);
  }
  if (access === 'read' && (kind === 'proxy-defaults' || kind === 'mesh')) return undefined;
  return permissions.allowsPlain('mesh', access) ? undefined : denied(caller, 'mesh', access);
};

/** Deleting a config entry always succeeds, as there are none. */
function deleteConfig({ rest }: ApiRequest): RouteResult {
  const cut = rest.indexOf('/');
  if (cut <= 0 || cut === rest.length - 1) {
    return failure(404, 'Must provide both a kind and name to delete');
  }
  return deferredReply(json({}));
}

function writeConfig({ body }: ApiRequest): RouteResult {
  const parsed = decodeJsonBody(body);
  if (!parsed.ok) return failure(400, `Bad request: Request decoding failed: ${parsed.error}`);
  return deferredReply(failure(501, `Config entries are not supported: ${noMesh}`));
}

const configRoutes: readonly Route[] = [
  route(
    'refused',
    '/v1/config',
    { PUT: writeConfig },
    'No service mesh: no config entry can be written, 501.',
  ),
  route(
    'refused',
    '/v1/config/',
    { GET: readConfig, DELETE: deleteConfig },
    'There are no config entries: lists are empty, a single one is 404, deleting changes nothing.',
  ),
];

const connectText = 'Connect must be enabled in order to use this endpoint';
const noConnect = `No service mesh: 500 \`${connectText}\`.`;
const connectDisabled = refuse(500, connectText);
/** For reads that may block in Consul. */
const connectDisabledRead: Handler = () => failedRead(500, connectText);
const noIntentions = refuse(501, `Intentions are not supported: ${noMesh}`);

function readIntention({ rest: id }: ApiRequest): RouteResult {
  const problem = uuidProblem(id);
  if (problem === undefined) return deferredReply(failure(404, 'Intention not found'));
  return deferredReply(failure(400, `Bad request: failed intention lookup: index error: ${problem}`));
}

/** Without intentions the default policy of the ACLs decides, as in Consul. A migrated Consul may have had one that denies. */
function checkIntention({ query }: ApiRequest, { view, acl }: RouteContext): RouteResult {
  for (const name of ['source', 'destination']) {
    if (query.get(name) === '') return failure(500, `required query parameter '${name}' not set`);
  }
  if (migrationSource(view) !== undefined)
    return deferredReply(
      failure(501, `Consul's intentions were not migrated, so none can be checked: ${noMesh}`),
    );
  const isDenied = acl?.isOn === true && acl.defaultPolicy === 'deny';
  return deferredReply(json({ Allowed: !isDenied }, query.has('pretty')));
}

function matchIntentions(request: ApiRequest): RouteResult {
  const { query } = request;
  for (const name of ['by', 'name']) {
    if (query.get(name) === '') return failure(500, `required query parameter '${name}' not set`);
  }
  return deferredReply(
    json(Object.fromEntries(query.all('name').map((name) => [name, null])), query.has('pretty')),
  );
}

const chainRoute: Handler = (request, context) =>
  request.rest === ''
    ? failure(400, 'Bad request: Missing chain name')
    : connectDisabledRead(request, context);

const meshRoutes: readonly Route[] = [
  route('refused', '/v1/connect/ca/roots', { GET: connectDisabledRead }, noConnect),
  route('refused', '/v1/connect/ca/configuration', { GET: connectDisabled, PUT: connectDisabled }, noConnect),
  route(
    'refused',
    '/v1/connect/intentions',
    { GET: always(200, []), POST: noIntentions },
    'There are no intentions: the list is empty, POST answers 501.',
  ),
  route(
    'refused',
    '/v1/connect/intentions/match',
    { GET: matchIntentions },
    'There are no intentions: none matches.',
  ),
  route(
    'refused',
    '/v1/connect/intentions/check',
    { GET: checkIntention },
    'There are no intentions: the default policy of the ACLs decides. After a migration: 501.',
  ),
  route(
    'refused',
    '/v1/connect/intentions/exact',
    { GET: refuse(404, 'Intention not found'), PUT: noIntentions, DELETE: noIntentions },
    'There are no intentions: GET answers 404, writes 501.',
  ),
  route(
    'refused',
    '/v1/connect/intentions/',
    { GET: readIntention, PUT: noIntentions, DELETE: noIntentions },
    'There are no intentions: GET answers 404, writes 501.',
  ),
  route('refused', '/v1/discovery-chain/', { GET: chainRoute, POST: chainRoute }, noConnect),
  route(
    'refused',
    '/v1/internal/service-virtual-ip',
    { PUT: refuse(501, `Virtual addresses are not supported: ${noMesh}`) },
    'No service mesh: 501.',
  ),
];

const sharedServiceRoutes: readonly Route[] = [
  route(
    'refused',
    '/v1/exported-services',
    { GET: always(200, []) },
    'Nothing is exported: the list is empty.',
  ),
  route(
    'refused',
    '/v1/imported-services',
    { GET: always(200, []) },
    'Nothing is imported: the list is empty.',
  ),
];

const federationRoutes: readonly Route[] = [
  route(
    'refused',
    '/v1/internal/federation-states',
    { GET: always(200, []) },
    'There are no federation states: the list is empty.',
  ),
  route(
    'refused',
    '/v1/internal/federation-states/mesh-gateways',
    { GET: always(200, {}) },
    'There are no mesh gateways: the map is empty.',
  ),
  route(
    'refused',
    '/v1/internal/federation-state/',
    { GET: ({ rest }) => deferredReply(failure(404, `Federation state not found: ${JSON.stringify(rest)}`)) },
    'There are no federation states: 404.',
  ),
];

const noPeering = refuse(501, 'Cluster peering is not supported: gateways federate by gossip');

const peeringRoutes: readonly Route[] = [
  route(
    'refused',
    '/v1/peering/token',
    { POST: noPeering },
    'Gateways federate by gossip, not by peering: 501.',
  ),
  route(
    'refused',
    '/v1/peering/establish',
    { POST: noPeering },
    'Gateways federate by gossip, not by peering: 501.',
  ),
  route(
    'refused',
    '/v1/peering/',
    { GET: refuse(404, 'Peering not found'), DELETE: noPeering },
    'There are no peerings: GET answers 404, DELETE 501.',
  ),
  route('refused', '/v1/peerings', { GET: always(200, []) }, 'There are no peerings: the list is empty.'),
];

const noUiData = refuse(501, "This endpoint of Consul's own console is not supported yet");

const uiRoutes: readonly Route[] = [
  '/v1/internal/ui/exported-services',
  '/v1/internal/ui/catalog-overview',
  '/v1/internal/ui/gateway-services-nodes/',
  '/v1/internal/ui/gateway-intentions/',
  '/v1/internal/ui/service-topology/',
  '/v1/internal/ui/metrics-proxy/',
].map((path) => route('later', path, { GET: noUiData }, "Not built yet: 501. Data of Consul's own console."));

const enterpriseRoutes: readonly Route[] = [
  route(
    'refused',
    '/v1/operator/utilization',
    { GET: refuse(404, 'Invalid URL path: not a recognized HTTP API endpoint\n') },
    'Consul Enterprise: 404, as in the Community Edition.',
  ),
];

export const refusedRoutes: readonly Route[] = [
  ...guarded(needsConfigEntry, configRoutes),
  ...meshRoutes,
  ...guarded(needs('mesh'), sharedServiceRoutes),
  ...guarded(needs('operator'), federationRoutes),
  ...guarded(needs('peering'), peeringRoutes),
  ...uiRoutes.map((each): Route => ({ ...each, family: 'catalog' })),
  ...enterpriseRoutes,
];
