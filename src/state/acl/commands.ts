import { Kind } from '../kinds.ts';
import { migrationSource } from '../migration/rules.ts';
import { refused, type Refusal } from '../refusal.ts';
import type { ReadView, Row } from '../store.ts';
import { encodeValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import { builtInPolicies } from './built-in.ts';
import { resolveGrants, resolveRoles, type AclGrantsInput, type AclLink } from './links.ts';
import { digestOfStored, sealedBy } from './secrets.ts';
import {
  aclIndex,
  aclKey,
  anonymousSecret,
  anonymousTokenId,
  findAcl,
  getAcl,
  hasToken,
  isExpired,
  isOver,
  listAcl,
  managementPolicyId,
  type AclAuthMethod,
  type AclBindingRule,
  type AclGrants,
  type AclPolicy,
  type AclRole,
  type AclTable,
  type AclTables,
  type AclToken,
} from './values.ts';
import { isInCopy } from '../sharing/in-copy.ts';
import { followOfAcls } from '../sharing/settings.ts';

// One gateway decides all of these, the owner of the root zone, so that names and secrets stay unique and a fleet is
// bootstrapped once. Tokens from a login are made by the gateway that the client asked. Refusals have Consul's words.

/** Creates a token, or replaces all of one that its client may change. */
export interface AclTokenPut {
  readonly kind: 'acl-token-put';
  readonly isNew: boolean;
  readonly token: Omit<AclToken, keyof AclGrants | 'roles' | 'authMethodTerm'> &
    AclGrantsInput & { readonly roles: readonly AclLink[] };
}

export interface AclPolicyPut {
  readonly kind: 'acl-policy-put';
  readonly isNew: boolean;
  readonly policy: AclPolicy;
}

export interface AclRolePut {
  readonly kind: 'acl-role-put';
  readonly isNew: boolean;
  readonly role: Omit<AclRole, keyof AclGrants> & AclGrantsInput;
}

export interface AclAuthMethodPut {
  readonly kind: 'acl-auth-method-put';
  readonly method: AclAuthMethod;
}

export interface AclBindingRulePut {
  readonly kind: 'acl-binding-rule-put';
  readonly isNew: boolean;
  readonly rule: AclBindingRule;
}

/** Removes one thing, and what cannot be without it: links to a policy or a role, and rules and tokens of an auth method. */
export interface AclDelete {
  readonly kind: 'acl-delete';
  readonly table: Exclude<AclTable, 'bootstrap'>;
  readonly id: string;
}

/** Makes the first token, which may do everything. */
export interface AclBootstrapInput {
  readonly kind: 'acl-bootstrap';
  readonly accessorId: string;
  readonly secretId: string;
  readonly createTime: string;
  /**
   * `request`: a client asked, which is done once. `reset`: the same, by somebody who knows the reset index. `configured`: the
   * configuration names the secret; nothing happens where such a token exists.
   */
  readonly by: 'request' | 'reset' | 'configured';
  /** The index that a `reset` names; otherwise 0. */
  readonly resetIndex: number;
}

/**
 * Takes over the lists of a Consul that the fleet was moved away from, in one or more parts. They count from the last part on,
 * and the fleet then counts as bootstrapped.
 */
export interface AclTakeOver {
  readonly kind: 'acl-take-over';
  /** Removes what an attempt has left that did not come to its end. */
  readonly isFirst: boolean;
  readonly isLast: boolean;
  readonly policies: readonly AclPolicy[];
  readonly roles: readonly AclRole[];
  readonly tokens: readonly Omit<AclToken, 'authMethodTerm'>[];
  readonly methods: readonly AclAuthMethod[];
  readonly rules: readonly AclBindingRule[];
  /** What earlier parts have brought, and Consul has deleted since. */
  readonly removed?: readonly Pick<AclDelete, 'table' | 'id'>[];
  /** Set in the last part: how many entries all parts have left. Another number means that a second import has interfered. */
  readonly total?: number;
  /** The write pause in which Consul's lists were read. The part is refused if that pause is over. */
  readonly pauseId?: string;
}

/** Removes tokens that are over: see `isOver`. */
export interface AclExpire {
  readonly kind: 'acl-expire';
  /** Accessor ids of the tokens to look at. Default, and after forwarding: all. */
  readonly ids?: readonly string[];
}

/** Replaces secrets that are stored as plain text by their sealed form. */
export interface AclSeal {
  readonly kind: 'acl-seal';
  readonly secrets: readonly {
    readonly table: 'token' | 'auth-method';
    readonly id: string;
    readonly text: string;
  }[];
}

export type AclCommand =
  | AclTokenPut
  | AclPolicyPut
  | AclRolePut
  | AclAuthMethodPut
  | AclBindingRulePut
  | AclDelete
  | AclBootstrapInput
  | AclTakeOver
  | AclExpire
  | AclSeal;

export type AclOutcome = { readonly kind: 'catalog' } | Refusal;

const done: AclOutcome = { kind: 'catalog' };

export function applyAclCommand(scope: WriteScope, command: AclCommand): AclOutcome {
  switch (command.kind) {
    case 'acl-token-put':
      return putToken(scope, command);
    case 'acl-policy-put':
      return putPolicy(scope, command);
    case 'acl-role-put':
      return putRole(scope, command);
    case 'acl-auth-method-put':
      return putAuthMethod(scope, command.method);
    case 'acl-binding-rule-put':
      return putBindingRule(scope, command);
    case 'acl-delete':
      return remove(scope, command);
    case 'acl-bootstrap':
      return bootstrap(scope, command);
    case 'acl-take-over':
      return takeOver(scope, command);
    case 'acl-expire':
      return expire(scope, command.ids);
    case 'acl-seal':
      return sealPlain(scope, command);
  }
}

function write<T extends AclTable>(scope: WriteScope, table: T, id: string, value: AclTables[T]): void {
  scope.put(Kind.acl, aclKey(table, id), encodeValue(value), indexOf(table, value));
}

function indexOf<T extends AclTable>(table: T, value: AclTables[T]): string | null {
  if (table === 'token') return aclIndex('token', (value as AclToken).secretId);
  if (table === 'policy' || table === 'role') return aclIndex(table, (value as AclPolicy | AclRole).name);
  return null;
}

function putToken(scope: WriteScope, { token, isNew }: AclTokenPut): AclOutcome {
  const { view, nowMs } = scope;
  const { accessorId } = token;
  const existing = getAcl(view, 'token', accessorId)?.value;
  if (isNew) {
    const problem =
      (isUsed(view, accessorId) ? 'AccessorID is already in use' : undefined) ??
      (isUsed(view, token.secretId) ? 'SecretID is already in use' : undefined);
    if (problem !== undefined) return refused(`Invalid Token: ${problem}`);
    // Deleted while its client logged in: this token would outlive all others of the method.
    if (token.authMethod !== '' && getAcl(view, 'auth-method', token.authMethod) === undefined) {
      return refused(`auth method ${JSON.stringify(token.authMethod)} not found`);
    }
  } else if (existing === undefined || isExpired(existing, nowMs)) {
    return refused(`Cannot find token ${JSON.stringify(accessorId)}`);
  } else {
    const problem = changeProblem(existing, token);
    if (problem !== undefined) return refused(problem);
  }
  const grants = resolveGrants(view, token);
  if (!grants.ok) return refused(grants.error);
  const roles = resolveRoles(view, token.roles);
  if (!roles.ok) return refused(roles.error);
  const { secretId, authMethod, createTime, expirationTime, expiresMs } = existing ?? token;
  const kept = { secretId, authMethod, createTime, expirationTime, expiresMs };
  const authMethodTerm = isNew ? getAcl(view, 'auth-method', authMethod)?.row.term : existing?.authMethodTerm;
  const login = authMethodTerm === undefined ? {} : { authMethodTerm };
  const spelling = existing?.givenId === undefined ? {} : { givenId: existing.givenId };
  write(scope, 'token', accessorId, {
    ...token,
    ...kept,
    ...spelling,
    ...login,
    ...grants.value,
    roles: roles.value,
  });
  return done;
}

/** What of a token can never change. What the client left out stays as it is. */
function changeProblem(existing: AclToken, given: AclTokenPut['token']): string | undefined {
  const { accessorId } = existing;
  if (given.secretId !== '' && digestOfStored(given.secretId) !== digestOfStored(existing.secretId))
    return "Changing a token's SecretID is not permitted";
  if (given.local !== existing.local) return `Cannot toggle local mode of ${accessorId}`;
  if (given.authMethod !== '' && given.authMethod !== existing.authMethod)
    return `Cannot change AuthMethod of ${accessorId}`;
  if (given.expiresMs !== 0 && given.expiresMs !== existing.expiresMs)
    return `Cannot change expiration time of ${accessorId}`;
  return undefined;
}

/** An id may stand for one token only, as its accessor or as its secret. */
function isUsed(view: ReadView, id: string): boolean {
  return getAcl(view, 'token', id) !== undefined || hasToken(view, id);
}

function putPolicy(scope: WriteScope, { policy, isNew }: AclPolicyPut): AclOutcome {
  const { view } = scope;
  const existing = getAcl(view, 'policy', policy.id)?.value;
  if (!isNew && existing === undefined) return refused(`cannot find policy ${policy.id}`);
  const builtIn = builtInPolicies.find(({ id }) => id === policy.id);
  if (builtIn !== undefined) {
    const what = `the builtin ${builtIn.name} policy is not permitted`;
    if (policy.datacenters.length > 0) return refused(`Changing the Datacenters of ${what}`);
    if (policy.rules !== existing?.rules) return refused(`Changing the Rules for ${what}`);
  }
  const named = findAcl(view, 'policy', policy.name)?.value;
  if (named !== undefined && named.id !== policy.id) {
    return refused(`Invalid Policy: A Policy with Name ${JSON.stringify(policy.name)} already exists`);
  }
  write(scope, 'policy', policy.id, policy);
  return done;
}

function putRole(scope: WriteScope, { role, isNew }: AclRolePut): AclOutcome {
  const { view } = scope;
  if (!isNew && getAcl(view, 'role', role.id) === undefined) return refused(`cannot find role ${role.id}`);
  const named = findAcl(view, 'role', role.name)?.value;
  if (named !== undefined && named.id !== role.id) {
    return refused(`Invalid Role: A Role with Name ${JSON.stringify(role.name)} already exists`);
  }
  const grants = resolveGrants(view, role);
  if (!grants.ok) return refused(grants.error);
  write(scope, 'role', role.id, { ...role, ...grants.value });
  return done;
}

function putAuthMethod(scope: WriteScope, method: AclAuthMethod): AclOutcome {
  const existing = getAcl(scope.view, 'auth-method', method.name)?.value;
  if (existing !== undefined && existing.type !== method.type) {
    return refused('the Type field of an Auth Method is immutable');
  }
  write(scope, 'auth-method', method.name, method);
  return done;
}

function putBindingRule(scope: WriteScope, { rule, isNew }: AclBindingRulePut): AclOutcome {
  const existing = getAcl(scope.view, 'binding-rule', rule.id)?.value;
  if (!isNew && existing === undefined) return refused(`cannot find binding rule ${rule.id}`);
  const authMethod = rule.authMethod || (existing?.authMethod ?? '');
  if (existing !== undefined && existing.authMethod !== authMethod) {
    return refused('the AuthMethod field of an Binding Rule is immutable');
  }
  if (getAcl(scope.view, 'auth-method', authMethod) === undefined) {
    return refused(`cannot find auth method with name ${JSON.stringify(authMethod)}`);
  }
  write(scope, 'binding-rule', rule.id, { ...rule, authMethod });
  return done;
}

function remove(scope: WriteScope, { table, id }: AclDelete): AclOutcome {
  const { view } = scope;
  if (getAcl(view, table, id) === undefined) {
    return refused(`Cannot find ${table.replace('-', ' ')} to delete`, 404);
  }
  if (table === 'policy') {
    for (const { value } of listAcl(view, 'token')) unlinkPolicy(scope, 'token', value.accessorId, value, id);
    for (const { value } of listAcl(view, 'role')) unlinkPolicy(scope, 'role', value.id, value, id);
  }
  if (table === 'role') {
    for (const { value } of listAcl(view, 'token')) {
      const roles = value.roles.filter((each) => each !== id);
      if (roles.length < value.roles.length) write(scope, 'token', value.accessorId, { ...value, roles });
    }
  }
  if (table === 'auth-method') {
    const isOfMethod = ({ value }: { readonly value: { readonly authMethod: string } }): boolean =>
      value.authMethod.toLowerCase() === id.toLowerCase();
    for (const { row } of listAcl(view, 'binding-rule').filter(isOfMethod)) scope.delete(Kind.acl, row.key);
    for (const { row } of listAcl(view, 'token').filter(isOfMethod)) {
      if (!isInCopy(view, row)) scope.delete(Kind.acl, row.key);
    }
  }
  scope.delete(Kind.acl, aclKey(table, id));
  return done;
}

function unlinkPolicy<T extends 'token' | 'role'>(
  scope: WriteScope,
  table: T,
  id: string,
  value: AclTables[T],
  policy: string,
): void {
  const policies = value.policies.filter((each) => each !== policy);
  if (policies.length < value.policies.length) write(scope, table, id, { ...value, policies });
}

function bootstrap(scope: WriteScope, order: AclBootstrapInput): AclOutcome {
  const { view } = scope;
  const { by, secretId, accessorId, createTime, resetIndex } = order;
  const before = getAcl(view, 'bootstrap', '');
  const isMade = hasToken(view, secretId);
  if (by === 'configured' && isMade) return done;
  if (before !== undefined && by !== 'configured') {
    const index = before.row.stamp;
    if (by === 'request') {
      return refused(`Permission denied: ACL bootstrap no longer allowed (reset index: ${index})`);
    }
    if (resetIndex !== index) {
      return refused(`Invalid bootstrap reset index (specified ${resetIndex}, reset index: ${index})`);
    }
  }
  if (isMade) {
    return refused('Provided token cannot be used because a token with that secret already exists.');
  }
  writeBuiltIn(scope, createTime);
  const description =
    by === 'configured' ? 'Initial Management Token' : 'Bootstrap Token (Global Management)';
  const ids = { accessorId, secretId };
  write(scope, 'token', accessorId, {
    ...withoutGrants,
    ...ids,
    description,
    createTime,
    legacyType: 'management',
    policies: [managementPolicyId],
  });
  if (before === undefined || by !== 'configured') write(scope, 'bootstrap', '', { accessorId });
  return done;
}

const withoutGrants = {
  policies: [],
  roles: [],
  serviceIdentities: [],
  nodeIdentities: [],
  templatedPolicies: [],
  local: false,
  authMethod: '',
  expirationTime: '',
  expiresMs: 0,
  ...({ legacyType: '', legacyRules: '' } as const),
};

/** The policies and the token that every fleet with access control has, where they are not there. */
function writeBuiltIn(scope: WriteScope, createTime: string): void {
  const { view } = scope;
  for (const policy of builtInPolicies) {
    if (getAcl(view, 'policy', policy.id) === undefined) write(scope, 'policy', policy.id, policy);
  }
  if (getAcl(view, 'token', anonymousTokenId) !== undefined) return;
  const ids = { accessorId: anonymousTokenId, secretId: anonymousSecret };
  const description = 'Anonymous Token';
  write(scope, 'token', anonymousTokenId, { ...withoutGrants, ...ids, description, createTime });
}

function takeOver(scope: WriteScope, part: AclTakeOver): AclOutcome {
  const { view } = scope;
  if (getAcl(view, 'bootstrap', '') !== undefined) {
    return refused('this fleet has access control lists of its own already', 409);
  }
  const pause = migrationSource(view)?.aclPause;
  if (part.pauseId !== undefined && (pause?.id !== part.pauseId || scope.nowMs >= pause.untilMs))
    return refused('the write pause of the ACLs has ended before their import', 409);
  // The part would change the lists that another import is about to put in force.
  if (part.pauseId === undefined && pause !== undefined)
    return refused('another import of the ACLs is under way: try again in 30 s', 409);
  const copy = followOfAcls(view);
  if (part.isLast && copy?.facts === null) {
    return refused(`the copy of the ACLs from datacenter ${copy.home} is not complete yet`, 409);
  }
  const imported = (): readonly Row[] => [...view.live(Kind.acl)].filter((row) => !isInCopy(view, row));
  if (part.total !== undefined && part.total !== imported().length)
    return refused('another import of the ACLs has changed what this one has sent: run one at a time', 409);
  if (part.isFirst) for (const { key } of imported()) scope.delete(Kind.acl, key);
  for (const { table, id } of part.removed ?? []) {
    const row = getAcl(view, table, id)?.row;
    if (row !== undefined && !isInCopy(view, row)) scope.delete(Kind.acl, row.key);
  }
  for (const policy of part.policies) {
    // The built-in policies keep their present rules.
    const builtIn = builtInPolicies.find(({ id }) => id === policy.id);
    write(scope, 'policy', policy.id, {
      ...policy,
      ...(builtIn === undefined ? {} : { rules: builtIn.rules }),
    });
  }
  for (const role of part.roles) write(scope, 'role', role.id, role);
  for (const token of part.tokens) write(scope, 'token', token.accessorId, token);
  for (const method of part.methods) write(scope, 'auth-method', method.name, method);
  for (const rule of part.rules) write(scope, 'binding-rule', rule.id, rule);
  if (!part.isLast) return done;
  if (copy === undefined) writeBuiltIn(scope, '');
  write(scope, 'bootstrap', '', { accessorId: '' });
  return done;
}

function expire(scope: WriteScope, ids: readonly string[] | undefined): AclOutcome {
  const tokens = ids?.flatMap((id) => getAcl(scope.view, 'token', id) ?? []) ?? listAcl(scope.view, 'token');
  for (const { row, value } of tokens) {
    // The home deletes a copied token. If this datacenter deleted it first, it would be fetched again.
    if (isOver(scope.view, value, scope.nowMs) && !isInCopy(scope.view, row)) scope.delete(Kind.acl, row.key);
  }
  return done;
}

function sealPlain(scope: WriteScope, { secrets }: AclSeal): AclOutcome {
  for (const { table, id, text } of secrets) {
    const existing = getAcl(scope.view, table, id)?.value;
    if (existing === undefined) continue;
    const [field, stored] =
      'secretId' in existing ? ['secretId', existing.secretId] : ['config', existing.config];
    // Another server may have sealed it meanwhile, or a client changed it.
    if (sealedBy(stored) !== undefined || digestOfStored(stored) !== digestOfStored(text)) continue;
    write(scope, table, id, { ...existing, [field]: text });
  }
  return done;
}
