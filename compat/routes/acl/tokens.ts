import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { AclTokenPut } from '../../../src/state/acl/commands.ts';
import { digestOf } from '../../../src/state/acl/secrets.ts';
import {
  anonymousTokenId,
  findAcl,
  getAcl,
  isOver,
  type AclEntry,
  type AclToken,
  wasTokenDeleted,
} from '../../../src/state/acl/values.ts';
import { canonicalSessionId, uuidProblem } from '../../../src/state/sessions/id.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { syntheticPolicies } from '../../acl/synthetic-policies.ts';
import { listedTokenJson, policyJson, roleJson, syntheticPolicyJson, tokenJson } from './json.ts';
import { formatGoDuration, nsPerMs } from '../../wire/go-duration.ts';
import type { GoFields, JsonObject } from '../../wire/go-json.ts';
import { goTimeMs, parseGoTime } from '../../wire/go-time.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { atServer } from './at-server.ts';
import { changing, tokenListing, needsAcl, needsAclOn, refusedWrite, removing, showing } from './common.ts';
import { aclBodies } from '../../acl/body-forms.ts';
import {
  decodeAclBody,
  decodeGrants,
  lifeNsMin,
  linksOf,
  sameId,
  accessorOf,
  tokenNameOf,
} from '../../acl/decode-entries.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import { failedRead } from '../deferred-reply.ts';
import { refusalOf } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';

const reservedIds = '00000000-0000-0000-0000-0000000000';

/** Clients log in again when they see its last three words. */
const missing = 'token does not exist: ACL not found';

const missingId = failure(400, 'Missing token AccessorID');

function listRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { query, caller } = request;
  const filters = ['policy', 'role', 'authmethod', 'servicename'].filter((name) => query.get(name) !== '');
  if (filters.length > 1) {
    return failedRead(500, 'can only filter by one of policy, role, serviceName, or methodName at a time');
  }
  const [by = ''] = filters;
  const wanted = query.get(by);
  const problem = by === 'policy' || by === 'role' ? uuidProblem(wanted) : undefined;
  if (problem !== undefined) return failedRead(500, `failed acl token lookup: index error: ${problem}`);
  const mayChange = caller.permissions.allowsPlain('acl', 'write');
  const key = `tokens:${mayChange}:${by}:${wanted}`;
  return tokenListing(request, key, (view, entry) => {
    const { value } = entry;
    const isShown = !isOver(view, value, context.fleetMs()) && (by === '' || grants(view, value, by, wanted));
    return isShown ? listedTokenJson(view, entry, mayChange) : undefined;
  });
}

function grants(view: ReadView, token: AclToken, by: string, wanted: string): boolean {
  if (by === 'authmethod') return token.authMethod.toLowerCase() === wanted.toLowerCase();
  if (by === 'servicename') {
    const templated = token.templatedPolicies.filter(({ template }) => template === 'builtin/service');
    return [...token.serviceIdentities, ...templated].some(({ name }) => name === wanted.toLowerCase());
  }
  const ids = by === 'role' ? token.roles : token.policies;
  return ids.some((id) => sameId(id, wanted) && getAcl(view, by as 'role' | 'policy', id) !== undefined);
}

function readRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { rest: id, caller } = request;
  if (id === '') return missingId;
  const problem = uuidProblem(id);
  if (problem !== undefined) return failedRead(500, `failed acl token lookup: index error: ${problem}`);
  const mayChange = caller.permissions.allowsPlain('acl', 'write');
  const isExpanded = request.query.has('expanded');
  return showing(request, context, {
    key: `token:${isExpanded}:${mayChange}:${canonicalSessionId(id)}`,
    find: (view) => unexpired(view, getAcl(view, 'token', id), context),
    render: (view, entry) => ({
      ...(isExpanded ? expansion(view, entry.value, context) : {}),
      ...tokenJson(view, entry, mayChange),
    }),
    missing,
    missingStatus: 403,
  });
}

/** GET /v1/acl/token/self — the caller's own token. It needs no permission, so it is never expanded with rules. */
function selfRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { token: secret, caller } = request;
  // If the token cannot be resolved now, the response is that error. A token that does not exist is reported as missing.
  if (caller.refusal?.status === 500) return refusalOf(caller) ?? failure(500, '');
  if (secret === '') return failedRead(403, missing);
  // No other gateway is asked about a token that is known to have ended.
  const stored = findAcl(context.view, 'token', secret);
  const hasEnded =
    stored === undefined
      ? wasTokenDeleted(context.view, secret)
      : unexpired(context.view, stored, context) === undefined;
  if (hasEnded) return failedRead(403, missing);
  return showing(request, context, {
    key: `self:${digestOf(secret)}`,
    find: (view) => unexpired(view, findAcl(view, 'token', secret), context),
    // The request has the secret, so this needs no server.
    render: (view, entry) => tokenJson(view, { ...entry, value: { ...entry.value, secretId: secret } }, true),
    missing,
    missingStatus: 403,
  });
}

function unexpired(
  view: ReadView,
  entry: AclEntry<'token'> | undefined,
  { fleetMs }: RouteContext,
): AclEntry<'token'> | undefined {
  return entry === undefined || isOver(view, entry.value, fleetMs()) ? undefined : entry;
}

/** All policies and roles behind a token, for `consul acl token read -expanded`. */
function expansion(view: ReadView, token: AclToken, { acl, gateway }: RouteContext): JsonObject {
  const roles = token.roles.flatMap((id) => getAcl(view, 'role', id) ?? []);
  const all = [token, ...roles.map(({ value }) => value)];
  const ids = new Set(all.flatMap(({ policies }) => policies));
  const policies = [...ids].flatMap((id) => getAcl(view, 'policy', id) ?? []);
  const shown = [...policies.map(policyJson), ...syntheticPolicies(all).map(syntheticPolicyJson)];
  return {
    ExpandedPolicies: shown.length === 0 ? null : shown,
    ExpandedRoles: roles.length === 0 ? null : roles.map((role) => roleJson(view, role)),
    NamespaceDefaultPolicyIDs: null,
    NamespaceDefaultRoleIDs: null,
    AgentACLDefaultPolicy: acl?.defaultPolicy ?? '',
    AgentACLDownPolicy: acl?.downPolicy ?? '',
    ResolvedByAgent: gateway.nodeName,
  };
}

async function putRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const [id = '', action = ''] = request.rest.split('/');
  if (action === 'clone') return clone(request, context, acl, id);
  const decoded = decodeAclBody(request.body, aclBodies.token);
  if (!decoded.ok) return decoded.error;
  const fields = decoded.value;
  const given = fields.string('AccessorID');
  if (id !== '' && given !== '' && !sameId(id, given)) {
    return failure(400, 'Token Accessor ID in URL and payload do not match');
  }
  if (fields.string('Rules') !== '') fields.fail('json: unknown field "Rules"');
  const command = commandOf(fields, id, context);
  if (fields.problem !== undefined) return failure(400, `Token decoding failed: ${fields.problem}`);
  return command.ok ? store(request, context, acl, command.value) : failure(500, command.error);
}

/** What a body asks for. `id` names the token to change; with '' a new token is made. */
function commandOf(
  fields: GoFields,
  id: string,
  { fleetMs, newId, view }: RouteContext,
): Result<AclTokenPut, string> {
  const isNew = id === '';
  const accessorId = id || fields.string('AccessorID') || newId();
  const secretId = fields.string('SecretID') || (isNew ? newId() : '');
  const local = fields.bool('Local');
  const authMethod = fields.string('AuthMethod');
  const now = fleetMs();
  const life = lifeOf(fields, now, isNew);
  const grantsOrder = decodeGrants(fields, 'token', local);
  const problem = idProblem(accessorId, secretId, isNew);
  if (problem !== undefined) return err(problem);
  // The gateway that decides gets the secret sealed, and cannot compare it with accessors.
  if (isNew && getAcl(view, 'token', secretId) !== undefined)
    return err('Invalid Token: SecretID is already in use');
  if (isNew && authMethod !== '') return err('AuthMethod field is disallowed outside of login');
  if (!life.ok) return life;
  if (!grantsOrder.ok) return grantsOrder;
  return ok({
    kind: 'acl-token-put',
    isNew,
    token: {
      ...accessorOf(isNew ? accessorId : canonicalSessionId(accessorId)),
      ...tokenNameOf(fields.string('Name')),
      secretId,
      description: fields.string('Description'),
      ...grantsOrder.value,
      roles: linksOf(fields, 'Roles'),
      local,
      authMethod,
      createTime: goTimeMs(now),
      ...life.value,
      legacyType: '',
      legacyRules: '',
    },
  });
}

function idProblem(accessorId: string, secretId: string, isNew: boolean): string | undefined {
  const problem = uuidProblem(accessorId);
  if (problem !== undefined) {
    return `Failed acl token lookup by accessor: failed acl token lookup: index error: ${problem}`;
  }
  if (!isNew) return undefined;
  if (uuidProblem(secretId) !== undefined) return 'Invalid Token: SecretID is not a valid UUID';
  return [accessorId, secretId].some((id) => id.startsWith(reservedIds))
    ? `Invalid Token: UUIDs with the prefix ${JSON.stringify(reservedIds)} are reserved`
    : undefined;
}

type Life = Pick<AclToken, 'expirationTime' | 'expiresMs'>;

function lifeOf(fields: GoFields, nowMs: number, isNew: boolean): Result<Life, string> {
  const ttlNs = fields.duration('ExpirationTTL');
  const time = fields.string('ExpirationTime');
  if (ttlNs === 0 && time === '') return ok({ expirationTime: '', expiresMs: 0 });
  if (ttlNs < 0) return err(`Token Expiration TTL '${formatGoDuration(ttlNs)}' should be > 0`);
  if (ttlNs > 0 && time !== '') return err('Token Expiration TTL and Expiration Time cannot both be set');
  const expiresMs = time === '' ? nowMs + ttlNs / nsPerMs : parseGoTime(time);
  if (expiresMs === undefined) {
    fields.fail(`parsing time ${JSON.stringify(time)} as "2006-01-02T15:04:05Z07:00": cannot parse it`);
    return ok({ expirationTime: '', expiresMs: 0 });
  }
  const lifeNs = (expiresMs - nowMs) * nsPerMs;
  if (isNew && lifeNs < 0) return err('ExpirationTime cannot be before CreateTime');
  const was = `in the future (was ${formatGoDuration(lifeNs)})`;
  if (isNew && lifeNs < lifeNsMin) {
    return err(`ExpirationTime cannot be less than ${formatGoDuration(lifeNsMin)} ${was}`);
  }
  return ok({ expirationTime: time || goTimeMs(expiresMs), expiresMs });
}

async function clone(
  { body, query }: ApiRequest,
  context: RouteContext,
  acl: AclPort,
  id: string,
): Promise<Reply> {
  const decoded = decodeAclBody(body, aclBodies.token);
  if (!decoded.ok) return decoded.error;
  if (uuidProblem(id) !== undefined) return failure(500, `failed acl token lookup: ${uuidProblem(id)}`);
  const problem = getAcl(context.view, 'token', id) === undefined ? await acl.catchUp() : undefined;
  if (problem !== undefined) return failure(500, `No cluster leader: ${problem}`);
  const existing = getAcl(context.view, 'token', id)?.value;
  if (existing === undefined || isOver(context.view, existing, context.fleetMs())) {
    return failure(404, 'Requested token does not exist: ACL not found');
  }
  if (existing.authMethod !== '') return failure(500, 'Cannot clone a token created from an auth method');
  if (existing.legacyRules !== '') return failure(500, 'Cannot clone a legacy ACL with this endpoint');
  const link = (each: string): { id: string; name: string } => ({ id: each, name: '' });
  const now = context.fleetMs();
  const { givenId: _, ...copied } = existing;
  return store({ query }, context, acl, {
    kind: 'acl-token-put',
    isNew: true,
    token: {
      ...copied,
      ...tokenNameOf(decoded.value.string('Name')),
      policies: existing.policies.map(link),
      roles: existing.roles.map(link),
      accessorId: context.newId(),
      secretId: context.newId(),
      createTime: goTimeMs(now),
      description: decoded.value.string('Description') || existing.description,
    },
  });
}

async function store(
  { query, isAbandoned }: Pick<ApiRequest, 'query' | 'isAbandoned'>,
  { view }: RouteContext,
  acl: AclPort,
  command: AclTokenPut,
): Promise<Reply> {
  const refusal = await refusedWrite(acl, { ...command, isAbandoned });
  if (refusal !== undefined) return refusal;
  const made = getAcl(view, 'token', command.token.accessorId);
  if (made === undefined) return failure(500, 'the token was deleted at the same time');
  return json(tokenJson(view, made, true), query.has('pretty'));
}

async function deleteRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: id, caller } = request;
  if (id === '') return missingId;
  if (uuidProblem(id) !== undefined) return failure(500, 'Accessor ID is missing or an invalid UUID');
  if (sameId(id, anonymousTokenId)) {
    return failure(500, 'Delete operation not permitted on the anonymous token');
  }
  if (caller.accessorId !== '' && sameId(id, caller.accessorId)) {
    return failure(500, "Deletion of the request's authorization token is not permitted");
  }
  return removing(request, context, acl, { table: 'token', id: canonicalSessionId(id) });
}

export const aclTokenRoutes: readonly Route[] = [
  atServer({
    path: '/v1/acl/tokens',
    methods: { GET: listRoute },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  }),
  atServer({
    path: '/v1/acl/token',
    methods: { PUT: changing(putRoute) },
    guard: needsAcl,
    common: 'dc',
    state: 'same',
  }),
  {
    path: '/v1/acl/token/self',
    methods: { GET: selfRoute },
    guard: needsAclOn,
    ignoresToken: true,
    common: 'read',
    state: 'same',
  },
  atServer({
    path: '/v1/acl/token/',
    methods: { GET: readRoute, PUT: changing(putRoute), DELETE: changing(deleteRoute) },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  }),
];
