// The version of a copied entry is its `ModifyIndex`, with one exception. When a session begins or ends, Consul changes the checks of
// type `session` that name it, and keeps their `ModifyIndex`. It does raise the index of each response that shows them, so that index
// is the version of such a check.

import type { CatalogEntry, ReadMeta } from '../read/consul-reader.ts';

export function isSessionCheck({ raw }: Pick<CatalogEntry, 'raw'>): boolean {
  return raw['Type'] === 'session';
}

/** `meta`: of the response that has the entry. */
export function stampOf(entry: CatalogEntry, meta: Pick<ReadMeta, 'index'> | undefined): number {
  return isSessionCheck(entry) ? Math.max(entry.modifyIndex, meta?.index ?? 0) : entry.modifyIndex;
}
