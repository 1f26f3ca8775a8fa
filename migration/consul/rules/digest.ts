import { hash } from 'node:crypto';
import type { MirrorDigest } from '../../../compat/routes/grapevine/mirror-digest.ts';
import type { JsonObject } from '../../../compat/wire/go-json.ts';
import { canonicalCatalogValue, canonicalText, comparedPart, type CatalogKind } from './canonical.ts';

/**
 * Consul and the target gateway are compared by digests, so that values need not be sent. Both sides must compute them exactly so: other
 * digests under an equal index mean that Consul's history was replaced.
 *
 *   kv       SHA-256 of `kv\n<flags in decimal>\n` and the raw value bytes
 *   catalog  SHA-256 of `<kind>\n` and the canonical text of the record's Value (`canonical.ts`)
 */
export function digestKv(value: Uint8Array, flags: bigint): string {
  // A single call is used, because a `createHash` object for each key would lengthen every garbage collection.
  return hash('sha256', Buffer.concat([Buffer.from(`kv\n${flags}\n`), value]));
}

/** `value` must be canonical, as `canonicalCatalogValue` makes it. */
export function digestCatalog(kind: CatalogKind, value: JsonObject): string {
  return hash('sha256', `${kind}\n${canonicalText(comparedPart(kind, value))}`);
}

/** The digests as a gateway's routes take them. `catalog` takes an entry as Consul shows it. */
export const mirrorDigest: MirrorDigest = {
  kv: digestKv,
  catalog: (kind, entry) => digestCatalog(kind, canonicalCatalogValue(kind, entry)),
};
