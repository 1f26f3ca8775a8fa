import { errorText } from '../../../src/kernel/error-text.ts';
import type { AclLink, AclGrantsInput } from '../../../src/state/acl/links.ts';
import {
  anonymousSecret,
  findAcl,
  getAcl,
  listAcl,
  type AclAuthMethod,
  wasTokenDeleted,
} from '../../../src/state/acl/values.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { incompleteText } from '../../acl/fleet-access.ts';
import type { Bound } from '../../acl/login/binding.ts';
import type { Identity } from '../../acl/login/identity.ts';
import { distinctTemplatedPolicies, mergedServiceIdentities } from '../../acl/synthetic-policies.ts';
import { tokenJson } from './json.ts';
import { nsPerMs } from '../../wire/go-duration.ts';
import { renderJson } from '../../wire/go-json.ts';
import { goTimeMs } from '../../wire/go-time.ts';
import { failure, json, type ApiRequest, type Reply } from '../../wire/http.ts';
import { atServer } from './at-server.ts';
import { changing, needsAclOn, refusedWrite, removing } from './common.ts';
import { aclBodies } from '../../acl/body-forms.ts';
import { decodeAclBody, tokenNameOf } from '../../acl/decode-entries.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import type { Route } from '../route.ts';

/** POST /v1/acl/login — a token for whoever an auth method vouches for; it takes no token. */
async function loginRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const { body, query } = request;
  const { view } = context;
  // A binding rule or role that has not arrived may be the one that denies.
  if (!acl.isComplete) return failure(500, `No cluster leader: ${incompleteText}`);
  const decoded = decodeAclBody(body, aclBodies.login);
  if (!decoded.ok) return decoded.error;
  const fields = decoded.value;
  const [name, bearer] = [fields.string('AuthMethod'), fields.string('BearerToken')];
  const meta = fields.stringMap('Meta');
  if (fields.problem !== undefined) return failure(400, `Failed to decode request body: ${fields.problem}`);
  const problem =
    getAcl(view, 'auth-method', name) === undefined && name !== '' ? await acl.catchUp() : undefined;
  const method = getAcl(view, 'auth-method', name)?.value;
  if (method === undefined)
    return missing(problem, failure(403, `ACL not found: auth method ${JSON.stringify(name)} not found`));
  const methods = await acl.loginMethods();
  const opened = methods.open(method);
  if (!opened.ok) return failure(500, opened.error);
  let identity: Identity;
  try {
    identity = await opened.value.identify(bearer);
  } catch (error) {
    return failure(500, errorText(error));
  }
  const bind = (): ReturnType<typeof methods.bind> => {
    const rules = listAcl(view, 'binding-rule')
      .map(({ value }) => value)
      .filter(({ authMethod }) => authMethod.toLowerCase() === name.toLowerCase());
    return methods.bind(rules, opened.value, identity);
  };
  let bound = bind();
  if (bound.ok && !acl.isAlone && lacksSomething(view, bound.value)) {
    // A region that is cut off goes on with what it has.
    await acl.catchUp();
    bound = bind();
  }
  if (!bound.ok) return failure(500, bound.error);
  const grants = grantsOf(view, bound.value, context.gateway.datacenter);
  if (grants === undefined) return failure(403, 'Permission denied');
  const accessorId = context.newId();
  const refusal = await refusedWrite(acl, {
    kind: 'acl-token-put',
    isNew: true,
    token: {
      accessorId,
      secretId: context.newId(),
      ...tokenNameOf(methods.tokenName(method, identity)),
      description: describe(meta),
      ...grants,
      local: method.tokenLocality !== 'global',
      authMethod: method.name,
      ...lifeOf(method, context.fleetMs()),
      legacyType: '',
      legacyRules: '',
    },
  });
  if (refusal !== undefined) return refusal;
  const made = getAcl(view, 'token', accessorId);
  if (made === undefined) return failure(500, 'the token was deleted at the same time');
  return json(tokenJson(view, made, true), query.has('pretty'));
}

/** What is missing locally may exist, unless this gateway has caught up with the others. */
function missing(problem: string | undefined, reply: Reply): Reply {
  return problem === undefined ? reply : failure(500, `No cluster leader: ${problem}`);
}

/** Whether a rule, a role or a policy may still be on its way to this gateway. */
function lacksSomething(view: ReadView, bound: readonly Bound[]): boolean {
  const isMissing = ({ type, name }: Bound): boolean =>
    (type === 'role' || type === 'policy') && findAcl(view, type, name) === undefined;
  return bound.length === 0 || bound.some(isMissing);
}

function describe(meta: Readonly<Record<string, string>>): string {
  const entries = Object.entries(meta).toSorted(([a], [b]) => (a < b ? -1 : 1));
  const plain = 'token created via login';
  return entries.length === 0 ? plain : `${plain}: ${renderJson(Object.fromEntries(entries))}`;
}

function lifeOf(
  { maxTokenTtlNs }: AclAuthMethod,
  nowMs: number,
): { readonly createTime: string; readonly expirationTime: string; readonly expiresMs: number } {
  const createTime = goTimeMs(nowMs);
  if (maxTokenTtlNs === 0) return { createTime, expirationTime: '', expiresMs: 0 };
  const expiresMs = Math.floor(nowMs + maxTokenTtlNs / nsPerMs);
  return { createTime, expirationTime: goTimeMs(expiresMs), expiresMs };
}

/** Undefined: nothing is bound. Roles and policies that do not exist are skipped. */
function grantsOf(
  view: ReadView,
  bound: readonly Bound[],
  datacenter: string,
): (AclGrantsInput & { readonly roles: readonly AclLink[] }) | undefined {
  const of = (type: Bound['type']): readonly Bound[] => bound.filter((each) => each.type === type);
  const existing = (table: 'role' | 'policy'): readonly AclLink[] =>
    of(table).flatMap(({ name }) => {
      const linked = findAcl(view, table, name);
      return linked === undefined ? [] : [{ id: linked.value.id, name: '' }];
    });
  const grants = {
    roles: existing('role'),
    policies: existing('policy'),
    serviceIdentities: mergedServiceIdentities(of('service').map(({ name }) => ({ name, datacenters: [] }))),
    nodeIdentities: of('node').map(({ name }) => ({ name, datacenter })),
    templatedPolicies: distinctTemplatedPolicies(
      of('templated-policy').map(({ name, variable }) => ({
        template: name,
        name: variable,
        datacenters: [],
      })),
    ),
  };
  return Object.values(grants).every((each) => each.length === 0) ? undefined : grants;
}

/** POST /v1/acl/logout — ends the caller's own token, if a login made it. */
async function logoutRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const secret = request.token === anonymousSecret ? '' : request.token;
  const { view } = context;
  if (secret === '') return failure(401, 'Supplied token does not exist');
  const isUnknown = findAcl(view, 'token', secret) === undefined && !wasTokenDeleted(view, secret);
  const problem = isUnknown ? await acl.catchUp() : undefined;
  const existing = findAcl(view, 'token', secret)?.value;
  if (existing === undefined) return missing(problem, failure(403, 'ACL not found'));
  if (existing.authMethod === '') return failure(403, "Permission denied: token wasn't created via login");
  return removing(request, context, acl, { table: 'token', id: existing.accessorId });
}

const open = { guard: needsAclOn, ignoresToken: true, common: 'dc', state: 'same' } as const;

const routes: readonly Route[] = [
  { path: '/v1/acl/login', methods: { POST: changing(loginRoute) }, ...open },
  { path: '/v1/acl/logout', methods: { POST: changing(logoutRoute) }, ...open },
];

export const aclLoginRoutes = routes.map(atServer);
