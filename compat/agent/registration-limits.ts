import { catalogKey } from '../../src/state/catalog/key.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { RowView } from '../../src/state/store.ts';
import { encodeValue, type ServiceValue } from '../../src/state/values.ts';
import { commandBytesMax, hasTooLongName, tooLongText, tooMuchText } from '../../src/state/write-limits.ts';

// An agent keeps a registration even if the catalog refuses it, and repeats it together with later changes. So the agent must not
// accept one that exceeds the limits of src/state/write-limits.ts.

/** Why the catalog would refuse these entries of a node. `checkIds`: with a service, all of its checks. */
export function limitProblem(
  view: RowView,
  node: string,
  service: Omit<ServiceValue, 'node'> | undefined,
  checkIds: readonly string[],
): string | undefined {
  const entries = [
    ...(service ? [{ kind: Kind.service, id: service.id, ix: service.service.toLowerCase() }] : []),
    ...checkIds.map((id) => ({ kind: Kind.check, id, ix: null })),
  ];
  const tooLong = entries.find(({ kind, id, ix }) => {
    const key = catalogKey(node, id);
    const existing = hasTooLongName({ key, ix }) ? view.get(kind, key) : null;
    return existing === undefined || (existing !== null && ix !== null && existing.ix !== ix);
  });
  if (tooLong !== undefined) return tooLongText(tooLong.id);
  // Each check repeats the name and the tags of its service. Half of the limit is left for the checks' own fields.
  const repeated = service ? encodeValue([service.service, service.id, service.tags]).length : 0;
  return repeated * checkIds.length > commandBytesMax / 2 ? tooMuchText : undefined;
}
