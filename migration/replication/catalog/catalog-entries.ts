import type { JsonObject } from '../../../compat/wire/go-json.ts';
import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import { canonicalCatalogValue, type CatalogKind } from '../../consul/rules/canonical.ts';
import { digestCatalog } from '../../consul/rules/digest.ts';
import type { Listed } from '../rules/stored.ts';
import type { CatalogItem } from '../reader/tail-reader.ts';

/** An entry of Consul's catalog, as it is compared and copied. */
export type CatalogEntry = Listed & {
  readonly node: string;
  readonly created: number;
  readonly value: JsonObject;
};

/** Calls `use` with the entry of each item. */
export function entriesOf(
  kind: CatalogKind,
  items: readonly CatalogItem[],
  use: (entry: CatalogEntry) => void,
): Steps<void> {
  return forEach(items, ({ raw, node, id, createIndex, modifyIndex }) => {
    const value = canonicalCatalogValue(kind, raw);
    const key = kind === 'node' ? node : `${node}/${id}`;
    use({ key, node, stamp: modifyIndex, created: createIndex, value, digest: digestCatalog(kind, value) });
  });
}
