import { json, type Method } from '../../wire/http.ts';
import { answers, components, type Schema } from './open-api-schemas.ts';
import type { Route } from '../route.ts';

type Json = Readonly<Record<string, unknown>>;

const parameter = (name: string, description: string, schema: Schema = { type: 'string' }): Json => ({
  name,
  in: 'query',
  description,
  schema,
});
/** A parameter that says all by its name. */
const sign = (name: string, description: string): Json => ({
  ...parameter(name, description),
  allowEmptyValue: true,
});

const datacenter = [parameter('dc', 'Datacenter to ask. Default: that of the gateway.')];
const reads = [
  ...datacenter,
  sign('stale', 'Take the answer of this gateway, however old it is.'),
  sign('consistent', 'Ask the gateways that own the data.'),
  sign('cached', "Take an answer of Consul's agent cache."),
  parameter('index', 'Wait for a change after this index (`X-Consul-Index`).'),
  parameter('wait', 'How long to wait for it, as in `30s`.'),
];
const common = { read: reads, dc: datacenter, none: [] } as const;

/** Those of one endpoint alone, when it is read. */
const own: Readonly<Record<string, readonly Json[]>> = {
  '/v1/kv/': [
    sign('raw', 'The value alone.'),
    sign('recurse', 'All entries whose keys begin so.'),
    sign('keys', 'The names of all keys that begin so.'),
    parameter('separator', 'For `keys`: each name up to this text only.'),
    parameter('limit', 'So many items of a list at most. The header `Link` names the next ones.', {
      type: 'integer',
      minimum: 1,
    }),
    parameter('after', 'Begin a list behind this item.'),
    parameter('at', 'Show the list as it was at this index, that of its first part.', { type: 'integer' }),
    sign('stream', 'For `recurse`: lines of JSON with what is newer than `index`, then with every change.'),
  ],
};

/** Responses that are no JSON. */
const otherTypes: Readonly<Record<string, string>> = {
  '/v1/agent/monitor': 'text/plain',
  '/v1/snapshot': 'application/x-gzip',
  '/v1/grapevine/snapshot': 'application/x-gzip',
};

/** Describes the endpoints of a route table in OpenAPI 3.1. Endpoints that are refused are left out. */
export function openApi(routes: readonly Route[], version: string): Json {
  const served = routes.filter(({ state }) => state === 'same' || state === 'differs');
  return {
    openapi: '3.1.0',
    info: {
      title: 'Grapevine',
      version,
      description:
        "Consul's HTTP API, as gateways answer it. Errors are one line of text. `?pretty` indents JSON.",
      license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
    },
    servers: [{ url: '/' }],
    security: [{}, { token: [] }],
    paths: Object.fromEntries(served.map((route) => [pathOf(route), pathItem(route)])),
    components: {
      schemas: components,
      securitySchemes: { token: { type: 'apiKey', in: 'header', name: 'X-Consul-Token' } },
    },
  };
}

/** `/v1/kv/` stands for all paths below it: `/v1/kv/{key}`. */
function pathOf({ path }: Route): string {
  return path.endsWith('/') ? `${path}{${restName(path)}}` : path;
}

function restName(path: string): string {
  return path.includes('/kv/') ? 'key' : 'name';
}

function pathItem(route: Route): Json {
  const { path, methods, note } = route;
  const rest = path.endsWith('/')
    ? [{ name: restName(path), in: 'path', required: true, schema: { type: 'string' } }]
    : [];
  const operations = Object.keys(methods)
    .filter((method) => method !== 'HEAD')
    .map((method) => [method.toLowerCase(), operation(route, method as Method)]);
  return {
    ...(note === undefined ? {} : { description: note }),
    ...(rest.length === 0 ? {} : { parameters: rest }),
    ...(Object.fromEntries(operations) as Json),
  };
}

function operation(route: Route, method: Method): Json {
  const { path } = route;
  const schema = method === 'GET' ? answers[path] : undefined;
  const type = (method === 'GET' ? otherTypes[path] : undefined) ?? 'application/json';
  return {
    operationId: operationId(method, path),
    tags: [path.split('/')[2] ?? ''],
    parameters: [...(method === 'GET' ? (own[path] ?? []) : []), ...common[route.common]],
    ...(method === 'PUT' || method === 'POST' ? { requestBody: { content: { '*/*': {} } } } : {}),
    responses: {
      200: { description: 'Done.', content: { [type]: schema === undefined ? {} : { schema } } },
      default: {
        description: 'Why not, in one line.',
        content: {
          'text/plain': { schema: { type: 'string' } },
          // Its status says how healthy the service is, its body which checks say so.
          ...(path.startsWith('/v1/agent/health/service/') ? { 'application/json': {} } : {}),
        },
      },
    },
  };
}

/** `getKvByKey` */
function operationId(method: Method, path: string): string {
  const words = `${path.replace(/^\/v1\//, '')}${path.endsWith('/') ? `by-${restName(path)}` : ''}`;
  return words
    .split(/[^A-Za-z0-9]+/)
    .reduce((id, word) => id + word.slice(0, 1).toUpperCase() + word.slice(1), method.toLowerCase());
}

/** GET /v1/grapevine/openapi — the description of the endpoints. `routes` gives the table that this route is part of. */
export function openApiRoute(routes: () => readonly Route[]): Route {
  return {
    path: '/v1/grapevine/openapi',
    methods: {
      GET: ({ query }, { gateway }) => json(openApi(routes(), gateway.version), query.has('pretty')),
    },
    common: 'none',
    ignoresToken: true,
    state: 'differs',
    note: 'Describes all endpoints in OpenAPI 3.1, for tools and generated clients. Not in Consul.',
  };
}
