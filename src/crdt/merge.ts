import { compareBytes } from '../kernel/codec.ts';
import { compareVersions, type Version } from './version.ts';

/** The state of a register: a version and a whole value, or `null` for a tombstone. */
export interface VersionedValue extends Version {
  readonly value: Uint8Array | null;
}

/**
 * How an incoming value compares with the held one.
 * - `apply`: its version is greater;
 * - `duplicate`: version and bytes are the same;
 * - `older`: its version is less;
 * - `conflict`: the versions are equal and the bytes differ, so two gateways wrote the register. Every replica then
 *   keeps the greater bytes (a tombstone is less than any value); `incomingWins` tells whether those are the incoming
 *   ones.
 */
export type MergeOutcome =
  | { readonly kind: 'apply' }
  | { readonly kind: 'duplicate' }
  | { readonly kind: 'older' }
  | { readonly kind: 'conflict'; readonly incomingWins: boolean };

const apply: MergeOutcome = { kind: 'apply' };
const duplicate: MergeOutcome = { kind: 'duplicate' };
const older: MergeOutcome = { kind: 'older' };

/** Merges a last-writer-wins register by a total order of versions: idempotent, commutative and associative. */
export function merge(existing: VersionedValue | undefined, incoming: VersionedValue): MergeOutcome {
  if (existing === undefined) return apply;
  const order = compareVersions(incoming, existing);
  if (order > 0) return apply;
  if (order < 0) return older;
  const bytes = compareValues(incoming.value, existing.value);
  if (bytes === 0) return duplicate;
  return { kind: 'conflict', incomingWins: bytes > 0 };
}

function compareValues(a: Uint8Array | null, b: Uint8Array | null): number {
  if (a === null || b === null) return Number(a !== null) - Number(b !== null);
  return compareBytes(a, b);
}
