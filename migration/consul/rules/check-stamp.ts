// The version of a copied entry is its `ModifyIndex`, with one exception. When a session begins or ends, Consul changes the checks of
// type `session` that name it, and keeps their `ModifyIndex`. It does raise the index of each response that shows them, so that index
// is the version of such a check.

import type { CatalogEntry, ReadMeta } from '../read/consul-reader.ts';
import { mirrorDigest } from './digest.ts';

export function isSessionCheck({ raw }: Pick<CatalogEntry, 'raw'>): boolean {
  return raw['Type'] === 'session';
}

/**
 * `meta`: of the response that has the entry. A check of type `session` that equals its `copy` keeps that version, or each change of
 * another check would store it again.
 */
export function stampOf(
  entry: CatalogEntry,
  meta: Pick<ReadMeta, 'index'>,
  copy: { readonly stamp: number; readonly digest: string; readonly deleted: boolean } | undefined,
): number {
  const { modifyIndex, raw } = entry;
  if (!isSessionCheck(entry)) return modifyIndex;
  const isCopied = copy?.deleted === false && copy.digest === mirrorDigest.catalog('check', raw);
  return Math.max(modifyIndex, isCopied ? copy.stamp : (meta.index ?? 0));
}
