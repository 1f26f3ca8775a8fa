import type { Version } from '../crdt/version.ts';
import { readingMin } from '../kernel/stamp.ts';
import { isCatalog, Kind, ownNodeTerm } from './kinds.ts';

/** Kinds whose term does not name one writer. */
const sharedKinds: ReadonlySet<number> = new Set([
  // The asked gateway and the copier both write a twin. Two copiers may move or end it.
  Kind.session,
  // The owner of the root zone writes tokens, and so does any server at a login.
  Kind.acl,
  // After a takeover of the root zone, its old owner may still write these.
  Kind.logRemoval,
  Kind.sharing,
  Kind.copyAges,
  Kind.copiedService,
  Kind.restoreProgress,
]);

/**
 * Whether two gateways may write a register under one term, each with a stamp of its own clock. Their stamps can tie, and no
 * agreement could prevent that. So for such a register the value is the last part of the order: all gateways keep the greater one,
 * as if it had been written later.
 *
 * For any other register, two values under one version are a fork. That includes copies from Consul, whose stamp is Consul's index.
 */
export function hasSeveralWriters({ kind, term, stamp }: Version & { readonly kind: number }): boolean {
  // Other gateways write a node's rows when its gateway has failed or left.
  return stamp > readingMin && (sharedKinds.has(kind) || (isCatalog(kind) && term === ownNodeTerm));
}
