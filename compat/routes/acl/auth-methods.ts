import { getAcl, listAcl, type AclAuthMethod } from '../../../src/state/acl/values.ts';
import { authMethodJson } from './json.ts';
import { formatGoDuration } from '../../wire/go-duration.ts';
import { isJsonObject, renderJson, type JsonValue } from '../../wire/go-json.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { atServer } from './at-server.ts';
import { changing, listing, needsAcl, refusedWrite, removing, showing } from './common.ts';
import { aclBodies } from '../../acl/body-forms.ts';
import { decodeAclBody, lifeNsMin, methodFieldsOf } from '../../acl/decode-entries.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import type { Route } from '../route.ts';

const missingName = failure(400, 'Missing auth method name');

function listRoute(request: ApiRequest): RouteResult {
  return listing(request, 'auth-methods', (view) =>
    listAcl(view, 'auth-method').map((entry) => authMethodJson(view, entry, true)),
  );
}

function readRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { rest: name } = request;
  if (name === '') return missingName;
  return showing(request, context, {
    key: `auth-method:${name.toLowerCase()}`,
    find: (view) => getAcl(view, 'auth-method', name),
    render: (view, entry) => authMethodJson(view, entry, false),
    missing: 'Requested auth method does not exist: ACL not found',
  });
}

async function putRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest, body, query } = request;
  const decoded = decodeAclBody(body, aclBodies.authMethod);
  if (!decoded.ok) return decoded.error;
  const fields = decoded.value;
  const given = fields.string('Name');
  if (rest !== '' && given !== '' && given !== rest) {
    return failure(400, 'AuthMethod Name in URL and payload do not match');
  }
  const config = fields.raw('Config') ?? {};
  const method: AclAuthMethod = {
    name: rest || given,
    ...methodFieldsOf(fields),
    config: renderJson(sorted(config)),
  };
  if (!isJsonObject(config)) fields.fail('json: Config is no object');
  if (fields.problem !== undefined) return failure(400, `AuthMethod decoding failed: ${fields.problem}`);
  const existing = getAcl(context.view, 'auth-method', method.name)?.value;
  if (existing !== undefined && existing.type !== method.type) {
    return failure(500, 'the Type field of an Auth Method is immutable');
  }
  const problem = lifeProblem(method) ?? (await contentProblem(method, acl));
  if (problem !== undefined) return failure(500, problem);
  const refusal = await refusedWrite(acl, {
    kind: 'acl-auth-method-put',
    method,
    isAbandoned: request.isAbandoned,
  });
  if (refusal !== undefined) return refusal;
  const made = getAcl(context.view, 'auth-method', method.name);
  return made === undefined
    ? failure(500, 'the auth method was deleted at the same time')
    : json(authMethodJson(context.view, made, false), query.has('pretty'));
}

/** With its names in order, as Go writes a map. */
function sorted(value: JsonValue): JsonValue {
  if (Array.isArray(value)) return value.map(sorted);
  if (!isJsonObject(value)) return value;
  const entries = Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(entries.map(([name, each]) => [name, sorted(each)]));
}

function lifeProblem({ maxTokenTtlNs: ns }: AclAuthMethod): string | undefined {
  if (ns === 0 || ns >= lifeNsMin) return undefined;
  return `MaxTokenTTL ${formatGoDuration(ns)} cannot be less than ${formatGoDuration(lifeNsMin)}`;
}

async function contentProblem(method: AclAuthMethod, acl: AclPort): Promise<string | undefined> {
  const { name, tokenLocality } = method;
  const invalid = (why: string): string => `Invalid Auth Method: ${why}`;
  if (name === '') return invalid('no Name is set');
  if (name.length > 128 || !/^[\w-]+$/.test(name)) {
    return invalid("invalid Name. Only alphanumeric characters, '-' and '_' are allowed");
  }
  if (!['', 'local', 'global'].includes(tokenLocality)) {
    return invalid("TokenLocality should be one of 'local' or 'global'");
  }
  const opened = (await acl.loginMethods()).open(method);
  return opened.ok ? undefined : invalid(opened.error);
}

async function deleteRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: id } = request;
  if (id === '') return missingName;
  return removing(request, context, acl, { table: 'auth-method', id });
}

const routes: readonly Route[] = [
  {
    path: '/v1/acl/auth-methods',
    methods: { GET: listRoute },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  },
  {
    path: '/v1/acl/auth-method',
    methods: { PUT: changing(putRoute) },
    guard: needsAcl,
    common: 'dc',
    state: 'same',
  },
  {
    path: '/v1/acl/auth-method/',
    methods: { GET: readRoute, PUT: changing(putRoute), DELETE: changing(deleteRoute) },
    guard: needsAcl,
    common: 'read',
    state: 'differs',
    note: 'The types `jwt` and `kubernetes`. `aws-iam` is not built yet; `oidc` is Consul Enterprise.',
  },
];

export const aclAuthMethodRoutes = routes.map(atServer);
