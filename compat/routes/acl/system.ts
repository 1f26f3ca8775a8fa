import { getAcl } from '../../../src/state/acl/values.ts';
import { levels, namedResources, plainResources, type Level } from '../../acl/rules.ts';
import type { Access } from '../../acl/authorizer.ts';
import { rulesText } from '../../acl/synthetic-policies.ts';
import { templateProblem, templates, type Template } from '../../acl/templates.ts';
import { syntheticPolicyJson, tokenJson } from './json.ts';
import { GoFields, goKind, type JsonObject, type JsonValue } from '../../wire/go-json.ts';
import { goTimeMs } from '../../wire/go-time.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import { atServer } from './at-server.ts';
import { changing, needsAclOn, needsAclRead, refusedWrite } from './common.ts';
import { aclBodies } from '../../acl/body-forms.ts';
import { decodeAclBody } from '../../acl/decode-entries.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import { isOtherDatacenter } from '../datacenter.ts';
import type { Route } from '../route.ts';
import { uuidProblem } from '../../../src/state/sessions/id.ts';
import { followOfAcls, progressOf } from '../../../src/state/sharing/settings.ts';
import { Kind } from '../../../src/state/kinds.ts';

/** PUT /v1/acl/bootstrap — makes the first token, once for the fleet; it takes no token. */
async function bootstrapRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { body, query } = request;
  const decoded = body.length === 0 ? undefined : decodeAclBody(body, aclBodies.bootstrap);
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
    createTime: goTimeMs(context.fleetMs()),
    by: resetIndex === 0 ? 'request' : 'reset',
    resetIndex,
  });
  if (refusal !== undefined) return refusal;
  if (resetIndex !== 0) acl.resetDone();
  const made = getAcl(context.view, 'token', accessorId);
  if (made === undefined) return failure(500, 'the token was deleted at the same time');
  return json({ ID: secretId, ...tokenJson(context.view, made, true) }, query.has('pretty'));
}

/**
 * Nobody bootstraps a secondary datacenter of Consul, so its operators do not expect this endpoint to be open. Once the
 * fleet has ACLs of its own, the reset index guards it.
 */
function refusalInSecondary(request: ApiRequest, context: RouteContext): Reply | undefined {
  const { datacenter, primaryDatacenter = datacenter } = context.gateway;
  if (primaryDatacenter === datacenter || isOtherDatacenter(request, context)) return undefined;
  if (getAcl(context.view, 'bootstrap', '') !== undefined) return undefined;
  return failure(
    500,
    `ACLs cannot be bootstrapped in ${datacenter}, because primary_datacenter is ${primaryDatacenter}. Run ` +
      `"grapevine follow ${primaryDatacenter} -acl", or set acl.tokens.initial_management to give this datacenter its own`,
  );
}

/** GET /v1/acl/replication — the copy of `grapevine follow -acl`. Its indexes are this gateway's. */
function replicationRoute({ query }: ApiRequest, { view }: RouteContext): RouteResult {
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
    LastErrorMessage: '',
  };
  const follow = followOfAcls(view);
  if (follow === undefined) return json(status, query.has('pretty'));
  const { writtenMs, copies } = progressOf(view);
  const { asOfMs = 0, problem = '' } = copies[follow.id] ?? {};
  const index = view.tableIndex(Kind.acl);
  const following = {
    ...status,
    Enabled: true,
    Running: true,
    SourceDatacenter: follow.home,
    ReplicationType: 'tokens',
    ReplicatedIndex: index,
    ReplicatedRoleIndex: index,
    ReplicatedTokenIndex: index,
    LastSuccess: asOfMs === 0 ? never : goTimeMs(asOfMs),
    LastError: problem === '' ? never : goTimeMs(writtenMs),
    LastErrorMessage: problem,
  };
  return json(following, query.has('pretty'));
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
    const allowed = isAllowed(
      caller.permissions,
      resource ?? '',
      segment ?? '',
      (access ?? '').toLowerCase(),
    );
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
  permissions: ApiRequest['caller']['permissions'],
  resource: string,
  segment: string,
  access: string,
): boolean | string {
  const named = namedResources.find((each) => each === resource);
  const plain = plainResources.find((each) => each === resource);
  if (named === undefined && plain === undefined && resource !== 'intention') {
    return `Invalid ACL resource requested: ${JSON.stringify(resource)}`;
  }
  if (resource === 'key' && access === 'write-prefix') return permissions.allowsKeyTree(segment);
  const level = levels.find((each): each is Exclude<Level, 'deny'> => each === access && each !== 'deny');
  if (level === undefined || (level === 'list' && resource !== 'key')) {
    return `Invalid access level for ${resource} resource: ${access}`;
  }
  if (named !== undefined) return permissions.allows(named, segment, level satisfies Access);
  const simple = level === 'write' ? 'write' : 'read';
  return plain === undefined
    ? permissions.allowsIntentions(segment, simple)
    : permissions.allowsPlain(plain, simple);
}

function templateJson(name: string, { description, isName, rules }: Template): JsonObject {
  const schema = { type: 'object', properties: { name: { type: 'string' } }, required: ['name'] };
  return {
    TemplateName: name,
    Schema: isName === undefined ? '' : JSON.stringify(schema),
    Template: rulesText(rules('{{.Name}}')),
    Description: description,
  };
}

function templatesRoute({ query }: ApiRequest): RouteResult {
  const listed = [...templates]
    .filter(([, { isRetired }]) => isRetired !== true)
    .toSorted(([a], [b]) => (a < b ? -1 : 1));
  const all = Object.fromEntries(listed.map(([name, template]) => [name, templateJson(name, template)]));
  return json(all, query.has('pretty'));
}

function templateRoute({ rest: name, query }: ApiRequest): RouteResult {
  if (name === '') return failure(400, 'Missing templated policy Name');
  const existing = templates.get(name);
  if (existing === undefined) return failure(400, `Invalid templated policy Name: ${name}`);
  return json(templateJson(name, existing), query.has('pretty'));
}

/** POST /v1/acl/templated-policy/preview/:name — the policy that a template makes of a name. */
function previewRoute({ rest: template, body, query }: ApiRequest): RouteResult {
  const existing = templates.get(template);
  if (existing === undefined)
    return failure(400, `templated policy ${JSON.stringify(template)} does not exist`);
  const decoded = body.length === 0 ? undefined : decodeAclBody(body, aclBodies.preview);
  if (decoded?.ok === false) return decoded.error;
  const name = decoded?.value.string('Name') ?? '';
  const problem = templateProblem(template, name);
  if (problem !== undefined) return failure(400, problem);
  const description = `synthetic policy generated from templated policy: ${template}`;
  const policy = { description, rules: existing.rules(name), datacenters: [] };
  return json(syntheticPolicyJson(policy), query.has('pretty'));
}

const read = { guard: needsAclRead, common: 'read', state: 'same' } as const satisfies Partial<Route>;

export const aclSystemRoutes: readonly Route[] = [
  atServer({
    path: '/v1/acl/bootstrap',
    methods: { PUT: changing(bootstrapRoute) },
    guard: (request, context) => needsAclOn(request, context) ?? refusalInSecondary(request, context),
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
