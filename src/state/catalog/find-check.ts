import { Kind } from '../kinds.ts';
import type { RowView } from '../store.ts';
import { catalogKey } from './key.ts';
import { isGatewayVersion } from './own-node-version.ts';
import { decodeValue, type CheckValue } from '../values.ts';

/**
 * A check of a node. The serfHealth of a gateway comes from membership, all other checks as they were registered.
 */
export function findCheck(view: RowView, node: string, checkId: string): CheckValue | undefined {
  const key = catalogKey(node, checkId);
  for (const kind of [Kind.memberHealth, Kind.check]) {
    const row = view.get(kind, key);
    if (row?.value) return decodeValue<CheckValue>(row.value);
  }
  return undefined;
}

/** serfHealth of a node: from membership for a gateway, else as it was registered. */
export function serfHealth(view: RowView, node: string): CheckValue | undefined {
  return findCheck(view, node, 'serfHealth');
}

/**
 * Whether a registered check is the serfHealth of a Consul agent that a live gateway has replaced, or its tombstone.
 * It says nothing about the gateway's health.
 */
export function isReplacedHealth(view: RowView, node: string, checkId: string): boolean {
  const key = catalogKey(node, checkId);
  const member = view.get(Kind.memberHealth, key);
  if (!member?.value || decodeValue<CheckValue>(member.value).status === 'critical') return false;
  const row = view.get(Kind.check, key);
  return row !== undefined && (row.value === null || !isGatewayVersion(row));
}
