import { tableOfKey, type AclToken } from '../acl/values.ts';
import { Kind } from '../kinds.ts';
import type { Row, RowView } from '../store.ts';
import { decodeValue } from '../values.ts';
import { followOfAcls, followOfKey } from './settings.ts';

/** Policies, roles and global tokens. Local tokens, auth methods and binding rules are each datacenter's own. */
export function isGlobalAcl(key: string, value: Uint8Array): boolean {
  const table = tableOfKey(key);
  return table === 'policy' || table === 'role' || (table === 'token' && !decodeValue<AclToken>(value).local);
}

/** Whether a row, which may be a snapshot's, has its place in a copy. */
export function isInCopy(view: RowView, { kind, key, value }: Pick<Row, 'kind' | 'key' | 'value'>): boolean {
  if (kind === Kind.kv) return followOfKey(view, key) !== undefined;
  return kind === Kind.acl && value !== null && followOfAcls(view) !== undefined && isGlobalAcl(key, value);
}
