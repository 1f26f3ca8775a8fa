import { checkValue, nodeValue, serviceValue } from '../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Row } from '../../../src/state/store.ts';
import type { CatalogResource, ReplicationReader } from '../reader/replication-reader.ts';

/**
 * Finds the rows that a response may lack only because the migration token may not read them. This is needed for versions of
 * Consul that hide entries without saying so.
 */
export async function hiddenRows(
  reader: ReplicationReader,
  missing: readonly Row[],
  signal: AbortSignal,
): Promise<readonly Row[]> {
  const all = new Map(missing.flatMap(resourcesOf).map((resource) => [nameOf(resource), resource]));
  const allowed = await reader.mayRead([...all.values()], { signal });
  const readable = new Set([...all.keys()].filter((_, i) => allowed[i] === true));
  return missing.filter((row) => !resourcesOf(row).every((resource) => readable.has(nameOf(resource))));
}

/** What a token must be able to read to see an entry. */
function resourcesOf(row: Row): readonly CatalogResource[] {
  const node: CatalogResource = { resource: 'node', name: nodeValue(row).node };
  if (row.kind === Kind.node) return [node];
  const service = row.kind === Kind.service ? serviceValue(row).service : checkValue(row).serviceName;
  return service === '' ? [node] : [node, { resource: 'service', name: service }];
}

function nameOf({ resource, name }: CatalogResource): string {
  return `${resource} ${name}`;
}
