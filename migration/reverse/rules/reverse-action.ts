/** What a key is on one side. Null everywhere: the key is not there. */
export interface Content {
  readonly value: Uint8Array;
  readonly flags: bigint;
}

/** A key at Consul. */
export interface SourceContent extends Content {
  readonly modifyIndex: number;
}

/** What is known of a key at Consul from before. */
export interface Known {
  /** Entries of Consul up to this index are from before the cutover. */
  readonly baseline: number;
  /** Consul's entry is from before the cutover, but the gateways never received it. */
  readonly unseen?: boolean;
  /** The index that our last write of the key got, 0 if it removed the key. Undefined: we did not write it since. */
  readonly written: number | undefined;
  /** No client has written the key at the gateways since Consul had it: at the cutover, or from a predecessor. */
  readonly untouched: boolean;
  /** The key was copied from Consul, and no client has deleted it at the gateways since. */
  readonly isCreatedAtConsul?: boolean;
  /** This replica has neither the key nor a tombstone of it, so nothing shows that a client deleted it. */
  readonly unknown: boolean;
  /** No client has written the key at the gateways, and what Consul has cannot be copied. */
  readonly uncopied: boolean;
}

/** What somebody did with a contested key directly at Consul. */
export type ContestReason = 'changed' | 'created' | 'deleted';

/**
 * - `same`: nothing is to be written. Consul has the key at this index, or lacks it (0);
 * - `write`, `delete`: conditional on the key still having this index at Consul (0: it is missing);
 * - `contested`: the key must not be overwritten;
 * - `uncopied`: the key could not be copied to the gateways, and must not be overwritten either.
 */
export type ReverseAction =
  | { readonly kind: 'same' | 'write' | 'delete'; readonly index: number }
  | { readonly kind: 'contested'; readonly why: ContestReason }
  | { readonly kind: 'uncopied' };

/** What is to be done with a key at Consul. Only what a client wrote or deleted at the gateways replaces what Consul has. */
export function judge(here: Content | null, there: SourceContent | null, known: Known): ReverseAction {
  if (there === null) {
    if (here === null) return { kind: 'same', index: 0 };
    const wasThere =
      known.written === undefined ? known.untouched || known.isCreatedAtConsul === true : known.written > 0;
    return wasThere ? { kind: 'contested', why: 'deleted' } : { kind: 'write', index: 0 };
  }
  const index = there.modifyIndex;
  if (here !== null && sameContent(here, there)) return { kind: 'same', index };
  if (known.written === undefined && known.uncopied) return { kind: 'uncopied' };
  const isByClient = !known.untouched && !known.unknown;
  const isExpected =
    known.written === undefined
      ? isByClient && index <= known.baseline && known.unseen !== true
      : index === known.written;
  if (!isExpected) {
    const isNew = known.written === undefined ? !known.untouched && here === null : known.written === 0;
    return { kind: 'contested', why: isNew ? 'created' : 'changed' };
  }
  return { kind: here === null ? 'delete' : 'write', index };
}

export function sameContent(a: Content, b: Content): boolean {
  return a.flags === b.flags && Buffer.compare(a.value, b.value) === 0;
}
