import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import { checkValue, serviceValue } from '../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { mirrorName } from '../../../src/state/migration/mirror.ts';
import { rowsInPages } from '../../../src/state/scan-rows.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';
import type { CatalogResource, TailReader } from '../reader/tail-reader.ts';
import { byKindInSteps, kindNumbers } from './both-catalogs.ts';
import { byKind, catalogKinds, type ByKind } from '../rules/catalog-plan.ts';

/**
 * Finds the entries that a response lacks only because the migration token may not read them. This is needed for versions of
 * Consul that hide entries without saying so.
 */
export async function hiddenEntries(
  reader: TailReader,
  view: ReadView,
  missing: ByKind<readonly string[]>,
  signal: AbortSignal,
): Promise<ByKind<ReadonlySet<string>>> {
  const needs = await byKindInSteps((kind) => resourcesOf(view, kind, new Set(missing[kind])));
  const all = new Map<string, CatalogResource>();
  for (const kind of catalogKinds)
    for (const resources of needs[kind].values())
      for (const resource of resources) all.set(nameOf(resource), resource);
  const allowed = await reader.mayRead([...all.values()], { signal });
  const readable = new Set([...all.keys()].filter((_, i) => allowed[i] === true));
  return byKind(
    (kind) =>
      new Set(
        missing[kind].filter(
          (key) => needs[kind].get(key)?.every((resource) => readable.has(nameOf(resource))) !== true,
        ),
      ),
  );
}

/** What a token must be able to read to see these entries. */
function* resourcesOf(
  view: ReadView,
  kind: CatalogKind,
  keys: ReadonlySet<string>,
): Steps<ReadonlyMap<string, readonly CatalogResource[]>> {
  const found = new Map<string, readonly CatalogResource[]>();
  if (keys.size === 0) return found;
  yield* forEach(rowsInPages(view, kindNumbers[kind]), (row) => {
    if (row.value === null) return;
    const key = mirrorName(row);
    if (!keys.has(key)) return;
    const node: CatalogResource = { resource: 'node', name: key.split('/', 1)[0] ?? '' };
    const service = serviceOf(row);
    found.set(key, service === '' ? [node] : [node, { resource: 'service', name: service }]);
  });
  return found;
}

function serviceOf(row: Row): string {
  if (row.kind === Kind.node) return '';
  return row.kind === Kind.service ? serviceValue(row).service : checkValue(row).serviceName;
}

function nameOf({ resource, name }: CatalogResource): string {
  return `${resource} ${name}`;
}
