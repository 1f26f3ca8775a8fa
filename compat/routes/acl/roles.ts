import { findAcl, getAcl, listAcl } from '../../../src/state/acl/values.ts';
import { canonicalSessionId, uuidProblem } from '../../../src/state/sessions/id.ts';
import { roleJson } from './json.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { changing, listing, needsAcl, refusedWrite, removing, showing } from './common.ts';
import { aclBodies } from '../../acl/body-forms.ts';
import { decodeAclBody, decodeGrants, sameId } from '../../acl/decode-entries.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import { failedRead } from '../deferred-reply.ts';
import type { Route } from '../route.ts';

const missing = 'Requested role does not exist: ACL not found';
const missingId = failure(400, 'Missing role ID');

function listRoute(request: ApiRequest): RouteResult {
  const policy = request.query.get('policy');
  return listing(request, `roles:${policy}`, (view) =>
    listAcl(view, 'role')
      .filter(({ value }) => policy === '' || value.policies.some((id) => sameId(id, policy)))
      .map((entry) => roleJson(view, entry)),
  );
}

function readRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { rest: id } = request;
  if (id === '') return missingId;
  const problem = lookupProblem(id);
  if (problem !== undefined) return failedRead(problem.status, String(problem.body));
  return showing(request, context, {
    key: `role:${canonicalSessionId(id)}`,
    missing,
    render: roleJson,
    find: (view) => getAcl(view, 'role', id),
  });
}

function readByNameRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { rest: name } = request;
  if (name === '') return failure(400, 'Missing role Name');
  return showing(request, context, {
    key: `role-named:${name.toLowerCase()}`,
    missing,
    render: roleJson,
    find: (view) => findAcl(view, 'role', name),
  });
}

async function putRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: id, body, query } = request;
  const decoded = decodeAclBody(body, aclBodies.role);
  if (!decoded.ok) return decoded.error;
  const fields = decoded.value;
  const given = fields.string('ID');
  if (given !== '' && !sameId(id, given)) return failure(400, 'Role ID in URL and payload do not match');
  const name = fields.string('Name');
  const description = fields.string('Description');
  const grants = decodeGrants(fields, 'role', false);
  if (fields.problem !== undefined) return failure(400, `Role decoding failed: ${fields.problem}`);
  const problem = (id === '' ? undefined : lookupProblem(id)) ?? nameProblem(name);
  if (problem !== undefined) return problem;
  if (!grants.ok) return failure(500, grants.error);
  const role = { id: canonicalSessionId(id || context.newId()), name, description, ...grants.value };
  const refusal = await refusedWrite(acl, {
    kind: 'acl-role-put',
    role,
    isNew: id === '',
    isAbandoned: request.isAbandoned,
  });
  if (refusal !== undefined) return refusal;
  const made = getAcl(context.view, 'role', role.id);
  return made === undefined
    ? failure(500, 'the role was deleted at the same time')
    : json(roleJson(context.view, made), query.has('pretty'));
}

function nameProblem(name: string): Reply | undefined {
  if (name === '') return failure(500, 'Invalid Role: no Name is set');
  if (name.length <= 256 && /^[\w-]+$/.test(name)) return undefined;
  return failure(500, "Invalid Role: invalid Name. Only alphanumeric characters, '-' and '_' are allowed");
}

async function deleteRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: id } = request;
  if (id === '') return missingId;
  const problem = lookupProblem(id);
  if (problem !== undefined) return problem;
  return removing(request, context, acl, { table: 'role', id: canonicalSessionId(id) });
}

function lookupProblem(id: string): Reply | undefined {
  const problem = uuidProblem(id);
  return problem === undefined ? undefined : failure(500, `failed acl role lookup: index error: ${problem}`);
}

export const aclRoleRoutes: readonly Route[] = [
  { path: '/v1/acl/roles', methods: { GET: listRoute }, guard: needsAcl, common: 'read', state: 'same' },
  {
    path: '/v1/acl/role',
    methods: { PUT: changing(putRoute) },
    guard: needsAcl,
    common: 'dc',
    state: 'same',
  },
  {
    path: '/v1/acl/role/name/',
    methods: { GET: readByNameRoute },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  },
  {
    path: '/v1/acl/role/',
    methods: { GET: readRoute, PUT: changing(putRoute), DELETE: changing(deleteRoute) },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  },
];
