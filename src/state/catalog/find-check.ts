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
 * For the serfHealth of an agent that a gateway has replaced, and for its tombstone: the index at which the gateway registered
 * the node. Undefined for all other checks.
 */
export function replacedAtIndex(view: RowView, node: string, checkId: string): number | undefined {
  const key = catalogKey(node, checkId);
  if (!view.get(Kind.memberHealth, key)?.value) return undefined;
  const check = view.get(Kind.check, key);
  // A client has registered it at the gateway.
  if (check?.value && isGatewayVersion(check)) return undefined;
  const row = view.get(Kind.node, catalogKey(node));
  return row?.value && isGatewayVersion(row) ? row.modifyIndex : undefined;
}
