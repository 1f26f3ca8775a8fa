import { checkValue, nodeValue, serviceValue } from '../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Row } from '../../../src/state/store.ts';
import type { EntryRef } from '../reader/replication-reader.ts';
import { nodeOfRow, storedVersion } from './catalog-entries.ts';
import { catalogIndex, liveRowsOf, type Deletion, type NodeReadOptions } from './read-nodes.ts';

/**
 * Finds out which of these rows Consul no longer has, with a few requests for many nodes. Consul names a missing entry whatever
 * the token may read, so a hidden entry is never among them.
 */
export async function goneEntries(
  doubted: readonly Row[],
  { deps, reader, timeline, term, signal }: NodeReadOptions,
): Promise<readonly Deletion[]> {
  const rows = [...Map.groupBy(doubted, nodeOfRow)].flatMap(([node, own]) =>
    withRelatives(own, liveRowsOf(deps.gateway.view, node)),
  );
  const asked = rows.filter((row) => storedVersion(row, term).term <= term).map(refOf);
  const first = await reader.missingEntries(asked, { signal });
  if (first.length === 0) return [];
  const index = await catalogIndex(reader, signal);
  const second = await reader.missingEntries(first, { signal });
  // An entry that is missing under a lower index than its own contradicts Consul's history. The reading of its node judges that.
  const isContradicted = (row: Row): boolean => {
    const stored = storedVersion(row, term);
    return stored.term === term && stored.timeline === timeline && stored.stamp > index;
  };
  return second.some(({ row }) => isContradicted(row)) ? [] : second.map(({ row }) => ({ row, index }));
}

/**
 * The doubted rows of a node, and those that may have gone with them, in the order of `all`. Deleting a failing check without its
 * instance or node would make a dead instance pass.
 */
function withRelatives(doubted: readonly Row[], all: readonly Row[]): readonly Row[] {
  const instances = new Set(doubted.map(instanceOf));
  return instances.has('') ? all : all.filter((row) => instances.has(instanceOf(row)));
}

/** Empty for a node and its own checks. */
function instanceOf(row: Row): string {
  if (row.kind === Kind.node) return '';
  return (row.kind === Kind.service ? serviceValue(row).id : checkValue(row).serviceId).toLowerCase();
}

function refOf(row: Row): EntryRef & { readonly row: Row } {
  const { node } = nodeValue(row);
  if (row.kind === Kind.node) return { row, kind: 'node', node, id: '' };
  return row.kind === Kind.service
    ? { row, kind: 'service', node, id: serviceValue(row).id }
    : { row, kind: 'check', node, id: checkValue(row).checkId };
}
