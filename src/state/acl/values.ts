import type { Steps } from '../../kernel/steps.ts';
import { prefixEnd } from '../../kernel/utf8-order.ts';
import { Kind } from '../kinds.ts';
import { canonicalSessionId } from '../sessions/id.ts';
import { rowsOf, scanRows } from '../scan-rows.ts';
import type { ReadView, Row } from '../store.ts';
import { decodeValue } from '../values.ts';
import { digestOf, digestOfStored, sealedBy, unseal, isDigestOnly } from './secrets.ts';

// The fleet's own access control lists. All of it is in registers of one kind, with a table's name before each key.

/** What a token or a role grants. Empty `datacenters`: in all of them. */
export interface AclGrants {
  /** Ids of policies. */
  readonly policies: readonly string[];
  readonly serviceIdentities: readonly { readonly name: string; readonly datacenters: readonly string[] }[];
  readonly nodeIdentities: readonly { readonly name: string; readonly datacenter: string }[];
  readonly templatedPolicies: readonly {
    readonly template: string;
    readonly name: string;
    readonly datacenters: readonly string[];
  }[];
}

export interface AclToken extends AclGrants {
  /** In lower case, as in its key. Gateways find their cached permissions by it when the token is changed or revoked. */
  readonly accessorId: string;
  /** The accessor ID as it was given, if that was in another way. Responses show this one. */
  readonly givenId?: string;
  /** Left out where it is empty. */
  readonly name?: string;
  /** Sealed: see `secrets.ts`. */
  readonly secretId: string;
  readonly description: string;
  /** Ids of roles. */
  readonly roles: readonly string[];
  /** In force in this datacenter alone. */
  readonly local: boolean;
  /** Name of the auth method that a login went through; '': no login made this token. */
  readonly authMethod: string;
  /** The term of that method at the login. It is higher once the method was deleted, also if it was made again. */
  readonly authMethodTerm?: number;
  /** RFC 3339, as responses show it. */
  readonly createTime: string;
  /** The same time twice: as responses show it, and in milliseconds since the epoch. '' and 0: it does not expire. */
  readonly expirationTime: string;
  readonly expiresMs: number;
  /** Set for a token from Consul's legacy ACLs, which had rules of their own and no policies; otherwise both are ''. */
  readonly legacyType: '' | 'client' | 'management';
  readonly legacyRules: string;
}

export interface AclPolicy {
  readonly id: string;
  readonly name: string;
  readonly description: string;
  readonly rules: string;
  readonly datacenters: readonly string[];
}

export interface AclRole extends AclGrants {
  readonly id: string;
  readonly name: string;
  readonly description: string;
}

export interface AclAuthMethod {
  readonly name: string;
  readonly type: string;
  readonly displayName: string;
  readonly description: string;
  /** Nanoseconds; 0: tokens of this method do not expire. */
  readonly maxTokenTtlNs: number;
  readonly tokenLocality: string;
  /** A template for the names of its tokens. Left out where it is empty. */
  readonly tokenNameFormat?: string;
  /** As JSON text; sealed where it holds a secret. */
  readonly config: string;
}

export interface AclBindingRule {
  readonly id: string;
  readonly description: string;
  readonly authMethod: string;
  readonly selector: string;
  readonly bindType: string;
  readonly bindName: string;
  /** `BindVars.Name` of a templated policy; else ''. */
  readonly bindVarsName: string;
}

/** That somebody bootstrapped the ACLs, and with which token. Its stamp is the reset index that allows to do it again. */
export interface AclBootstrap {
  readonly accessorId: string;
}

export interface AclTables {
  readonly token: AclToken;
  readonly policy: AclPolicy;
  readonly role: AclRole;
  readonly 'auth-method': AclAuthMethod;
  readonly 'binding-rule': AclBindingRule;
  readonly bootstrap: AclBootstrap;
}

export type AclTable = keyof AclTables;

/** A live register with its value. */
export interface AclEntry<T extends AclTable> {
  readonly row: Row;
  readonly value: AclTables[T];
}

/** The one bootstrap has the id ''. */
export function aclKey(table: AclTable, id: string): string {
  return `${table}/${table === 'auth-method' ? id.toLowerCase() : id === '' ? '' : canonicalSessionId(id)}`;
}

export function tableOfKey(key: string): string {
  return key.slice(0, key.indexOf('/'));
}

/** What stands in the secondary key: a token is found by its stored secret, policies and roles by their name without case. */
export function aclIndex(table: 'token' | 'policy' | 'role', name: string): string {
  if (table !== 'token') return `${table}:${name.toLowerCase()}`;
  return sealedBy(name) === undefined ? `token:${name}` : `digest:${digestOfStored(name)}`;
}

export function getAcl<T extends AclTable>(view: ReadView, table: T, id: string): AclEntry<T> | undefined {
  return entryOf<T>(view.get(Kind.acl, aclKey(table, id)));
}

/** By name, or by a secret as its client has it. Neither a digest nor a sealed secret finds a token. */
export function findAcl<T extends 'token' | 'policy' | 'role'>(
  view: ReadView,
  table: T,
  name: string,
): AclEntry<T> | undefined {
  if (table !== 'token') return findByIndex(view, aclIndex(table, name));
  return findByIndex<T>(view, `digest:${digestOf(name)}`) ?? findByIndex(view, `token:${name}`);
}

/** Whether a token with this secret, as its client has it, has left a tombstone. */
export function wasTokenDeleted(view: ReadView, secret: string): boolean {
  return [`digest:${digestOf(secret)}`, `token:${secret}`].some((ix) =>
    [...view.byIndex(Kind.acl, ix)].some(({ value }) => value === null),
  );
}

/** Whether a token has this secret, which is given as it is stored. */
export function hasToken(view: ReadView, stored: string): boolean {
  const plain = unseal(view, stored);
  const existing =
    plain === undefined ? findByIndex(view, aclIndex('token', stored)) : findAcl(view, 'token', plain);
  return existing !== undefined;
}

function findByIndex<T extends AclTable>(view: ReadView, ix: string): AclEntry<T> | undefined {
  for (const row of view.byIndex(Kind.acl, ix)) {
    const entry = entryOf<T>(row);
    if (entry !== undefined) return entry;
  }
  return undefined;
}

/** All of a table, ordered by id. */
export function listAcl<T extends AclTable>(view: ReadView, table: T): readonly AclEntry<T>[] {
  return [...view.live(Kind.acl, ...aclRange(table))].flatMap((row) => entryOf<T>(row) ?? []);
}

export function aclRange(table: AclTable): readonly [from: string, to: string | undefined] {
  return [`${table}/`, prefixEnd(`${table}/`)];
}

export function entryOf<T extends AclTable>(row: Row | undefined): AclEntry<T> | undefined {
  return row?.value ? { row, value: decodeValue<AclTables[T]>(row.value) } : undefined;
}

/**
 * Whether a token counts no more, though it is still stored: its time is over, or its auth method was deleted by a gateway that
 * had not heard of it.
 */
export function isOver(
  view: ReadView,
  token: Pick<AclToken, 'expiresMs' | 'authMethod' | 'authMethodTerm' | 'secretId'>,
  nowMs: number,
): boolean {
  if (isExpired(token, nowMs)) return true;
  // The auth method of a copied token is its home's, even if one in this datacenter has the same name.
  if (token.authMethod === '' || isDigestOnly(token.secretId)) return false;
  const method = view.get(Kind.acl, aclKey('auth-method', token.authMethod));
  // An auth method that this fleet never had does not count as deleted: a fleet may have imported only the method's tokens.
  if (method === undefined) return false;
  return token.authMethodTerm === undefined ? method.value === null : method.term > token.authMethodTerm;
}

/** The accessor ids of the tokens that are over, in a step for each token. */
export function* tokensOver(view: ReadView, nowMs: number): Steps<string[]> {
  const ids: string[] = [];
  const [from, to] = aclRange('token');
  for (const { value } of rowsOf(scanRows(view, { kind: Kind.acl, from, to }))) {
    const token = value && decodeValue<AclToken>(value);
    if (token && isOver(view, token, nowMs)) ids.push(token.accessorId);
    yield;
  }
  return ids;
}

export function isExpired({ expiresMs }: Pick<AclToken, 'expiresMs'>, nowMs: number): boolean {
  return expiresMs !== 0 && expiresMs <= nowMs;
}

export const anonymousTokenId = '00000000-0000-0000-0000-000000000002';
/** The secret of the token that requests without one have. */
export const anonymousSecret = 'anonymous';
export const managementPolicyId = '00000000-0000-0000-0000-000000000001';
export const readOnlyPolicyId = '00000000-0000-0000-0000-000000000002';
