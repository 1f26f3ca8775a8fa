import { getAcl } from '../../../src/state/acl/values.ts';
import { levels, namedResources, plainResources, type Level } from '../../acl/rules.ts';
import type { Access } from '../../acl/authorizer.ts';
import { isIdentityName } from '../../acl/identities.ts';
import { templates, templateText } from '../../acl/templates.ts';
import { tokenJson } from '../../wire/acl-json.ts';
import { GoFields, goKind, type JsonObject, type JsonValue } from '../../wire/go-json.ts';
import { goTimeMs } from '../../wire/go-time.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import { atServer } from './at-server.ts';
import { changing, needsAcl, needsAclOn, needsAclRead, refusedWrite } from './common.ts';
import { decodeAclBody } from './decode.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import type { Route } from '../route.ts';
import { uuidProblem } from '../../../src/state/sessions/id.ts';

/** PUT /v1/acl/bootstrap — makes the first token, once for the fleet; it takes no token. */
async function bootstrapRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { body, query } = request;
  const decoded =
    body.length === 0 ? undefined : decodeAclBody(body, 'Bootstrap decoding failed', ['BootstrapSecret']);
  if (decoded?.ok === false) return decoded.error;
  const secretId = decoded?.value.string('BootstrapSecret') || context.newId();
  if (uuidProblem(secretId) !== undefined) return failure(400, 'BootstrapSecret is not a valid UUID');
  const problem = acl.bootstrapProblem();
  if (problem !== undefined) return failure(500, `No cluster leader: ${problem}`);
  const accessorId = context.newId();
  const resetIndex = acl.resetIndex();
  const refusal = await refusedWrite(acl, {
    kind: 'acl-bootstrap',
    accessorId,
    secretId,
    createTime: goTimeMs(context.nowMs()),
    by: resetIndex === 0 ? 'request' : 'reset',
    resetIndex,
  });
  if (refusal !== undefined) return refusal;
  if (resetIndex !== 0) acl.resetDone();
  const made = getAcl(context.view, 'token', accessorId);
  if (made === undefined) return failure(500, 'the token was deleted at the same time');
  return json({ ID: secretId, ...tokenJson(context.view, made, true) }, query.has('pretty'));
}

/** GET /v1/acl/replication — Consul's secondary datacenters copy ACLs; here a fleet has one replicated state. */
function replicationRoute({ query }: ApiRequest): RouteResult {
  const never = '0001-01-01T00:00:00Z';
  const status = {
    Enabled: false,
    Running: false,
    SourceDatacenter: '',
    ReplicationType: '',
    ReplicatedIndex: 0,
    ReplicatedRoleIndex: 0,
    ReplicatedTokenIndex: 0,
    LastSuccess: never,
    LastError: never,
  };
  return json(status, query.has('pretty'));
}

const questionsMax = 64;

/** POST /v1/internal/acl/authorize — which of these things the caller may do: the UI asks. */
function authorizeRoute({ body, caller, query }: ApiRequest): RouteResult {
  const decoded = decodeJsonBody(body);
  const undecodable = (why: string): Reply => failure(400, `Failed to decode request body: ${why}`);
  if (!decoded.ok) return undecodable(decoded.error);
  const items = decoded.value ?? [];
  if (!Array.isArray(items)) {
    const type = '[]structs.ACLAuthorizationRequest';
    return undecodable(`json: cannot unmarshal ${goKind(items)} into Go value of type ${type}`);
  }
  if (items.length > questionsMax) {
    return failure(400, `Refusing to process more than ${questionsMax} authorizations at once`);
  }
  const answers: JsonObject[] = [];
  for (const item of items as readonly JsonValue[]) {
    const fields = new GoFields(item, 'ACLAuthorizationRequest');
    const [resource, segment, access] = ['Resource', 'Segment', 'Access'].map((name) => fields.string(name));
    if (fields.problem !== undefined) return undecodable(fields.problem);
    const allowed = isAllowed(caller.rights, resource ?? '', segment ?? '', access ?? '');
    if (typeof allowed === 'string') return failure(400, allowed);
    answers.push({
      Resource: resource ?? '',
      ...(segment ? { Segment: segment } : {}),
      Access: access ?? '',
      Allow: allowed,
    });
  }
  return json(answers, query.has('pretty'));
}

/** The text is that of a question which makes no sense. */
function isAllowed(
  rights: ApiRequest['caller']['rights'],
  resource: string,
  segment: string,
  access: string,
): boolean | string {
  const named = namedResources.find((each) => each === resource);
  const plain = plainResources.find((each) => each === resource);
  if (named === undefined && plain === undefined && resource !== 'intention') {
    return `Invalid ACL resource requested: ${JSON.stringify(resource)}`;
  }
  const level = levels.find((each): each is Exclude<Level, 'deny'> => each === access && each !== 'deny');
  if (level === undefined || (level === 'list' && resource !== 'key')) {
    return `Invalid access level for ${resource} resource: ${access}`;
  }
  if (named !== undefined) return rights.allows(named, segment, level satisfies Access);
  const simple = level === 'write' ? 'write' : 'read';
  return plain === undefined ? rights.allowsIntentions(segment, simple) : rights.allowsPlain(plain, simple);
}

function templateJson(name: string): JsonObject {
  const { description = '', takesName = false } = templates.get(name) ?? {};
  const schema = { type: 'object', properties: { name: { type: 'string' } }, required: ['name'] };
  return {
    TemplateName: name,
    Schema: takesName ? JSON.stringify(schema) : '',
    Template: templateText(name, '{{.Name}}'),
    Description: description,
  };
}

function templatesRoute({ query }: ApiRequest): RouteResult {
  const all = Object.fromEntries([...templates.keys()].map((name) => [name, templateJson(name)]));
  return json(all, query.has('pretty'));
}

function templateRoute({ rest: name, query }: ApiRequest): RouteResult {
  if (name === '') return failure(400, 'Missing templated policy Name');
  return templates.has(name) ? json(templateJson(name), query.has('pretty')) : unknownTemplate(name);
}

/** POST /v1/acl/templated-policy/preview/:name — the policy that a template makes of a name. */
function previewRoute({ rest: template, body, query }: ApiRequest): RouteResult {
  const held = templates.get(template);
  if (held === undefined) return unknownTemplate(template);
  const decoded =
    body.length === 0 ? undefined : decodeAclBody(body, 'Failed to decode request body', ['Name']);
  if (decoded?.ok === false) return decoded.error;
  const name = decoded?.value.string('Name') ?? '';
  if (held.takesName && !isIdentityName(name)) {
    return failure(400, `templated policy ${JSON.stringify(template)} needs a valid Name`);
  }
  const shown = {
    ID: '',
    Name: `synthetic-policy-${template}`,
    Description: `generated from ${template}`,
    Rules: templateText(template, name),
    Hash: '',
    CreateIndex: 0,
    ModifyIndex: 0,
  };
  return json(shown, query.has('pretty'));
}

function unknownTemplate(name: string): Reply {
  return failure(404, `Invalid templated policy Name: ${JSON.stringify(name)}`);
}

const read = { guard: needsAcl, common: 'read', state: 'same' } as const satisfies Partial<Route>;

export const aclSystemRoutes: readonly Route[] = [
  atServer({
    path: '/v1/acl/bootstrap',
    methods: { PUT: changing(bootstrapRoute) },
    guard: needsAclOn,
    ignoresToken: true,
    common: 'dc',
    state: 'same',
  }),
  {
    path: '/v1/acl/replication',
    methods: { GET: replicationRoute },
    guard: needsAclOn,
    ignoresToken: true,
    common: 'read',
    state: 'same',
  },
  {
    path: '/v1/internal/acl/authorize',
    methods: { POST: authorizeRoute },
    guard: needsAclOn,
    common: 'dc',
    state: 'same',
  },
  { path: '/v1/acl/templated-policies', methods: { GET: templatesRoute }, ...read },
  { path: '/v1/acl/templated-policy/name/', methods: { GET: templateRoute }, ...read },
  // It writes nothing, and takes no more than to read.
  {
    path: '/v1/acl/templated-policy/preview/',
    methods: { POST: previewRoute },
    guard: needsAclRead,
    common: 'dc',
    state: 'same',
  },
];
