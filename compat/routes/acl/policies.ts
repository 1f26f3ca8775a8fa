import { Query } from '../../wire/query.ts';
import { findAcl, getAcl, listAcl, type AclPolicy } from '../../../src/state/acl/values.ts';
import { builtInPolicies } from '../../../src/state/acl/built-in.ts';
import { canonicalSessionId, uuidProblem } from '../../../src/state/sessions/id.ts';
import { parseRules, statusOfRefusal } from '../../acl/rules.ts';
import { listedPolicyJson, policyJson } from './json.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { changing, listing, needsAcl, refusedWrite, removing, showing } from './common.ts';
import { aclBodies } from '../../acl/body-forms.ts';
import { decodeAclBody, sameId } from '../../acl/decode-entries.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import { failedRead } from '../deferred-reply.ts';
import type { Route } from '../route.ts';

const missing = 'Requested policy does not exist: ACL not found';
const missingId = failure(400, 'Missing policy ID');

function listRoute(request: ApiRequest): RouteResult {
  return listing(request, 'policies', (view) => listAcl(view, 'policy').map(listedPolicyJson));
}

function readRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { rest: id } = request;
  if (id === '') return missingId;
  const problem = lookupProblem(id);
  if (problem !== undefined) return failedRead(problem.status, String(problem.body));
  return showing(request, context, {
    key: `policy:${canonicalSessionId(id)}`,
    missing,
    find: (view) => getAcl(view, 'policy', id),
    render: (_, entry) => policyJson(entry),
  });
}

function readByNameRoute(request: ApiRequest, context: RouteContext): RouteResult {
  // Go's client escapes a name twice, and Consul unescapes this one twice.
  const name = Query.parse(`name=${request.rest.replaceAll(/[&;]/g, encodeURIComponent)}`)?.get('name');
  if (name === undefined) return failure(500, `invalid URL escape in ${JSON.stringify(request.rest)}`);
  if (name === '') return failure(400, 'Missing policy Name');
  return showing(request, context, {
    key: `policy-named:${name.toLowerCase()}`,
    missing,
    find: (view) => findAcl(view, 'policy', name),
    render: (_, entry) => policyJson(entry),
  });
}

async function putRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: id, body, query } = request;
  const decoded = decodeAclBody(body, aclBodies.policy);
  if (!decoded.ok) return decoded.error;
  const fields = decoded.value;
  const given = fields.string('ID');
  if (id === '' && given !== '') return failure(400, 'Cannot specify the ID when creating a new policy');
  if (given !== '' && !sameId(id, given)) {
    return failure(400, 'Policy ID in URL and payload do not match');
  }
  const policy: AclPolicy = {
    id: canonicalSessionId(id || context.newId()),
    name: fields.string('Name'),
    description: fields.string('Description'),
    rules: fields.string('Rules'),
    datacenters: fields.strings('Datacenters'),
  };
  if (fields.problem !== undefined) return failure(400, `Policy decoding failed: ${fields.problem}`);
  const problem =
    (id === '' ? undefined : lookupProblem(id)) ??
    contentProblem(policy, getAcl(context.view, 'policy', policy.id)?.value.name);
  if (problem !== undefined) return problem;
  const refusal = await refusedWrite(acl, {
    kind: 'acl-policy-put',
    policy,
    isNew: id === '',
    isAbandoned: request.isAbandoned,
  });
  if (refusal !== undefined) return refusal;
  const made = getAcl(context.view, 'policy', policy.id);
  return made === undefined
    ? failure(500, 'the policy was deleted at the same time')
    : json(policyJson(made), query.has('pretty'));
}

function contentProblem({ id, name, rules }: AclPolicy, storedName: string | undefined): Reply | undefined {
  if (name === '') return failure(500, 'Invalid Policy: no Name is set');
  const invalid = (why: string): Reply => failure(500, `Invalid Policy: invalid Name. ${why}`);
  if (name.length > 128) return invalid('Length must be greater than 0 and less than 128');
  // A policy that has such a name in the data of an old release can still be updated.
  if (name !== storedName && /^(?:builtin)?\//.test(name))
    return invalid("Names cannot be prefixed with '/' or 'builtin/'");
  if (!/^[\w-]+\/?[\w-]*$/.test(name)) {
    return invalid("Only alphanumeric characters, a single '/', '-' and '_' are allowed");
  }
  // What Consul wrote into these before may be more than Grapevine parses; they cannot be changed anyway.
  const parsed = builtInPolicies.some((each) => each.id === id) ? undefined : parseRules(rules);
  return parsed?.ok === false ? failure(statusOfRefusal(parsed.error), parsed.error) : undefined;
}

async function deleteRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: id } = request;
  if (id === '') return missingId;
  const problem = lookupProblem(id);
  if (problem !== undefined) return problem;
  const builtIn = builtInPolicies.find((each) => sameId(each.id, id));
  if (builtIn !== undefined) {
    return failure(500, `Delete operation not permitted on the builtin ${builtIn.name} policy`);
  }
  return removing(request, context, acl, { table: 'policy', id: canonicalSessionId(id) });
}

function lookupProblem(id: string): Reply | undefined {
  const problem = uuidProblem(id);
  return problem === undefined
    ? undefined
    : failure(500, `failed acl policy lookup: index error: ${problem}`);
}

export const aclPolicyRoutes: readonly Route[] = [
  { path: '/v1/acl/policies', methods: { GET: listRoute }, guard: needsAcl, common: 'read', state: 'same' },
  {
    path: '/v1/acl/policy',
    methods: { PUT: changing(putRoute) },
    guard: needsAcl,
    common: 'dc',
    state: 'same',
  },
  {
    path: '/v1/acl/policy/name/',
    methods: { GET: readByNameRoute },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  },
  {
    path: '/v1/acl/policy/',
    methods: { GET: readRoute, PUT: changing(putRoute), DELETE: changing(deleteRoute) },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  },
];
