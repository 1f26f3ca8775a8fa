import { getAcl, listAcl, type AclBindingRule } from '../../../src/state/acl/values.ts';
import { canonicalSessionId, uuidProblem } from '../../../src/state/sessions/id.ts';
import { bindingRuleJson } from './json.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { atServer } from './at-server.ts';
import { changing, listing, needsAcl, refusedWrite, removing, showing } from './common.ts';
import { aclBodies } from '../../acl/body-forms.ts';
import { decodeAclBody, sameId } from '../../acl/decode-entries.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import { failedRead } from '../deferred-reply.ts';
import type { Route } from '../route.ts';

const missingId = failure(400, 'Missing binding rule ID');

function listRoute(request: ApiRequest): RouteResult {
  const method = request.query.get('authmethod').toLowerCase();
  return listing(request, `binding-rules:${method}`, (view) =>
    listAcl(view, 'binding-rule')
      .filter(({ value }) => method === '' || value.authMethod.toLowerCase() === method)
      .map(bindingRuleJson),
  );
}

function readRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { rest: id } = request;
  if (id === '') return missingId;
  const problem = lookupProblem(id);
  if (problem !== undefined) return failedRead(500, problem);
  return showing(request, context, {
    key: `binding-rule:${canonicalSessionId(id)}`,
    find: (view) => getAcl(view, 'binding-rule', id),
    render: (_, entry) => bindingRuleJson(entry),
    missing: 'Requested binding rule does not exist: ACL not found',
  });
}

async function putRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: id, body, query } = request;
  const { view } = context;
  const decoded = decodeAclBody(body, aclBodies.bindingRule);
  if (!decoded.ok) return decoded.error;
  const fields = decoded.value;
  const given = fields.string('ID');
  if (given !== '' && !sameId(id, given)) {
    return failure(400, 'BindingRule ID in URL and payload do not match');
  }
  const lookup = id === '' ? undefined : lookupProblem(id);
  if (lookup !== undefined) return failure(500, lookup);
  const existing = id === '' ? undefined : getAcl(view, 'binding-rule', id)?.value;
  const rule: AclBindingRule = {
    id: canonicalSessionId(id || context.newId()),
    description: fields.string('Description'),
    authMethod: fields.string('AuthMethod') || (existing?.authMethod ?? ''),
    selector: fields.string('Selector'),
    bindType: fields.string('BindType'),
    bindName: fields.string('BindName'),
    bindVarsName: fields.object('BindVars', 'BindVars')?.string('Name') ?? '',
  };
  if (fields.problem !== undefined) return failure(400, `BindingRule decoding failed: ${fields.problem}`);
  const problem = await contentProblem(rule, context, acl);
  if (problem !== undefined) return failure(500, problem);
  const refusal = await refusedWrite(acl, {
    kind: 'acl-binding-rule-put',
    rule,
    isNew: id === '',
    isAbandoned: request.isAbandoned,
  });
  if (refusal !== undefined) return refusal;
  const made = getAcl(view, 'binding-rule', rule.id);
  return made === undefined
    ? failure(500, 'the binding rule was deleted at the same time')
    : json(bindingRuleJson(made), query.has('pretty'));
}

async function contentProblem(
  rule: AclBindingRule,
  { view }: RouteContext,
  acl: AclPort,
): Promise<string | undefined> {
  if (rule.authMethod === '') return 'Invalid Binding Rule: no AuthMethod is set';
  const existing = getAcl(view, 'auth-method', rule.authMethod)?.value;
  // An auth method that was made elsewhere a moment ago is known to the gateway that owns the rule.
  if (existing === undefined) return undefined;
  const methods = await acl.loginMethods();
  const opened = methods.open(existing);
  const problem = opened.ok ? methods.ruleProblem(rule, opened.value) : opened.error;
  return problem === undefined ? undefined : `Invalid Binding Rule: ${problem}`;
}

async function deleteRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: id } = request;
  if (id === '') return missingId;
  const problem = lookupProblem(id);
  if (problem !== undefined) return failure(500, problem);
  return removing(request, context, acl, { table: 'binding-rule', id: canonicalSessionId(id) });
}

function lookupProblem(id: string): string | undefined {
  const problem = uuidProblem(id);
  return problem === undefined ? undefined : `failed acl binding rule lookup: index error: ${problem}`;
}

const routes: readonly Route[] = [
  {
    path: '/v1/acl/binding-rules',
    methods: { GET: listRoute },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  },
  {
    path: '/v1/acl/binding-rule',
    methods: { PUT: changing(putRoute) },
    guard: needsAcl,
    common: 'dc',
    state: 'same',
  },
  {
    path: '/v1/acl/binding-rule/',
    methods: { GET: readRoute, PUT: changing(putRoute), DELETE: changing(deleteRoute) },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  },
];

export const aclBindingRuleRoutes = routes.map(atServer);
