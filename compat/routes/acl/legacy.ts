import type { AclTokenPut } from '../../../src/state/acl/commands.ts';
import { digestOf } from '../../../src/state/acl/secrets.ts';
import {
  anonymousSecret,
  findAcl,
  getAcl,
  type AclEntry,
  type AclToken,
} from '../../../src/state/acl/values.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { uuidProblem } from '../../../src/state/sessions/id.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { parseRules, statusOfRefusal } from '../../acl/rules.ts';
import { translateRules } from '../../acl/translate-rules.ts';
import { shownSecret } from './json.ts';
import type { JsonObject } from '../../wire/go-json.ts';
import { goTimeMs } from '../../wire/go-time.ts';
import { failure, json, textType, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { atServer } from './at-server.ts';
import {
  changing,
  freshHeaders,
  listing,
  tokenListing,
  needsAcl,
  needsAclOn,
  needsAclRead,
  refusedWrite,
  removing,
} from './common.ts';
import { aclBodies } from '../../acl/body-forms.ts';
import { decodeAclBody } from '../../acl/decode-entries.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import { failedRead } from '../deferred-reply.ts';
import { needsAclWrite } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';

// Consul's first ACLs, from before 1.4: a token has a type and rules of its own, and its secret is its id. The Go client of
// 1.8 still has them; Consul 1.11 removed them.

/** Whether a token has what these endpoints cannot show, and would take away. */
function isNewer({ legacyType, expiresMs, authMethod, ...token }: AclToken): boolean {
  const { policies, roles, serviceIdentities, nodeIdentities, templatedPolicies } = token;
  const links = [policies, roles, serviceIdentities, nodeIdentities, templatedPolicies];
  return legacyType === '' || expiresMs !== 0 || authMethod !== '' || links.some(({ length }) => length > 0);
}

function entryJson(view: ReadView, { row, value }: AclEntry<'token'>): JsonObject {
  return {
    ID: shownSecret(view, value.secretId),
    Name: value.description,
    Type: value.legacyType,
    Rules: value.legacyRules,
    CreateIndex: row.createIndex,
    ModifyIndex: row.modifyIndex,
  };
}

function listRoute(request: ApiRequest): RouteResult {
  return tokenListing(request, 'legacy', (view, entry) =>
    entry.value.legacyType === '' ? undefined : entryJson(view, entry),
  );
}

function infoRoute(request: ApiRequest): RouteResult {
  const { rest: secret } = request;
  return listing(request, `legacy:${digestOf(secret)}`, (view) => {
    const entry = findAcl(view, 'token', secret);
    return entry === undefined || entry.value.legacyType === '' ? [] : [entryJson(view, entry)];
  });
}

/** Creates a token, or changes the one whose secret the body names. */
async function putRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { body, path, query } = request;
  const decoded = body.length === 0 ? undefined : decodeAclBody(body, aclBodies.legacyToken);
  if (decoded?.ok === false) return decoded.error;
  const text = (name: string): string => decoded?.value.string(name) ?? '';
  const [given, name, rules, type] = [text('ID'), text('Name'), text('Rules'), text('Type') || 'client'];
  if (decoded?.value.problem !== undefined) {
    return failure(400, `Request decode failed: ${decoded.value.problem}`);
  }
  if (given === '' && path.endsWith('/update')) return failure(400, 'ACL ID must be set');
  if (type !== 'client' && type !== 'management') return failure(500, 'Invalid ACL Type');
  const parsed = parseRules(rules);
  if (!parsed.ok)
    return failure(statusOfRefusal(parsed.error), `ACL rule compilation failed: ${parsed.error}`);
  const secretId = given || context.newId();
  const existing = findAcl(context.view, 'token', secretId)?.value;
  if (existing !== undefined && isNewer(existing)) {
    return failure(500, 'Cannot use legacy endpoint to modify a non-legacy token');
  }
  const order = legacyToken(context, { secretId, name, type, rules, accessorId: existing?.accessorId });
  const refusal = await refusedWrite(acl, { ...order, isNew: existing === undefined });
  return refusal ?? json({ ID: secretId }, query.has('pretty'));
}

function legacyToken(
  { newId, fleetMs }: RouteContext,
  given: {
    readonly secretId: string;
    readonly name: string;
    readonly type: 'client' | 'management';
    readonly rules: string;
    readonly accessorId: string | undefined;
  },
): AclTokenPut {
  return {
    kind: 'acl-token-put',
    isNew: true,
    token: {
      accessorId: given.accessorId ?? newId(),
      secretId: given.secretId,
      description: given.name,
      policies: [],
      roles: [],
      serviceIdentities: [],
      nodeIdentities: [],
      templatedPolicies: [],
      local: false,
      authMethod: '',
      createTime: goTimeMs(fleetMs()),
      expirationTime: '',
      expiresMs: 0,
      legacyType: given.type,
      legacyRules: given.rules,
    },
  };
}

async function cloneRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: secret, query } = request;
  const existing = findAcl(context.view, 'token', secret);
  const type = existing?.value.legacyType ?? '';
  // The headers belong to the token that was read.
  const headers = freshHeaders(context.view.tableIndex(Kind.acl));
  if (existing === undefined || type === '') return { ...failure(403, 'Permission denied'), headers };
  const { description: name, legacyRules: rules } = existing.value;
  const secretId = context.newId();
  const refusal = await refusedWrite(
    acl,
    legacyToken(context, { secretId, name, type, rules, accessorId: undefined }),
  );
  return refusal ?? { ...json({ ID: secretId }, query.has('pretty')), headers };
}

async function destroyRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { rest: secret, query } = request;
  if (secret === anonymousSecret) return failure(403, 'Permission denied: Cannot delete anonymous token');
  const existing = findAcl(context.view, 'token', secret)?.value;
  if (existing === undefined) return json(true, query.has('pretty'));
  return removing(request, context, acl, { table: 'token', id: existing.accessorId });
}

function translated(rules: string): Reply {
  const text = translateRules(rules);
  if (!text.ok) return failure(400, text.error);
  return {
    kind: 'reply',
    status: 200,
    body: text.value,
    contentType: text.value === '' ? undefined : textType,
  };
}

function translateRoute({ body }: ApiRequest): RouteResult {
  return translated(new TextDecoder().decode(body));
}

/** The rules of a token from then, by its accessor. */
function translateTokenRoute({ rest: id }: ApiRequest, { view }: RouteContext): RouteResult {
  const problem = uuidProblem(id);
  if (problem !== undefined) return failedRead(500, `failed acl token lookup: index error: ${problem}`);
  const existing = getAcl(view, 'token', id)?.value;
  return existing === undefined ? failure(403, 'ACL not found') : translated(existing.legacyRules);
}

const write = {
  guard: (...asked: Parameters<typeof needsAclWrite>) => needsAclOn(...asked) ?? needsAclWrite(...asked),
  common: 'dc',
  state: 'same',
} as const satisfies Partial<Route>;

const routes: readonly Route[] = [
  { path: '/v1/acl/create', methods: { PUT: changing(putRoute) }, ...write },
  { path: '/v1/acl/update', methods: { PUT: changing(putRoute) }, ...write },
  { path: '/v1/acl/clone/', methods: { PUT: changing(cloneRoute) }, ...write },
  { path: '/v1/acl/destroy/', methods: { PUT: changing(destroyRoute) }, ...write },
  { path: '/v1/acl/list', methods: { GET: listRoute }, ...write, common: 'read' },
  // A caller that knows a secret may see what it stands for.
  { path: '/v1/acl/info/', methods: { GET: infoRoute }, guard: needsAclOn, common: 'read', state: 'same' },
  {
    path: '/v1/acl/rules/translate',
    methods: { POST: translateRoute },
    guard: needsAclRead,
    common: 'none',
    state: 'same',
  },
  {
    path: '/v1/acl/rules/translate/',
    methods: { GET: translateTokenRoute },
    guard: needsAcl,
    common: 'read',
    state: 'same',
  },
];

export const aclLegacyRoutes = routes.map(atServer);
