import { Kind } from '../kinds.ts';
import type { RowView } from '../store.ts';
import { catalogKey } from './key.ts';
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
