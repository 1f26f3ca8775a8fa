import type { MigrationKind } from '../../../src/state/migration/phases.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';

/** How many entries were compared, and how they differ. */
export interface DifferenceCounts {
  readonly compared: number;
  readonly equal: number;
  /** Not at the gateway. Counted, as the next two, if the difference still existed when it was looked at again. */
  readonly missing: number;
  /** Not at Consul. */
  readonly extra: number;
  readonly different: number;
  /** Entries that had changed each time they were looked at. If omitted: none. */
  readonly unsettled?: number;
}

/** What a comparison of all keys, of the catalog, or of both found. The counts are those of keys. */
export interface Verification extends DifferenceCounts {
  /** What was compared. */
  readonly of: readonly MigrationKind[];
  /** The first few keys that differ. */
  readonly keys: readonly string[];
  readonly tookMs: number;
  readonly catalog: CatalogVerification | null;
}

export interface CatalogVerification extends DifferenceCounts {
  readonly kinds: Readonly<Record<CatalogKind, DifferenceCounts>>;
  /** The first few nodes that were left out, and entries that differ: kind and name, how they differ, and in which fields. */
  readonly entries: readonly string[];
  readonly tookMs: number;
  /** Why the comparison ended early; empty: it did not. */
  readonly failure: string;
}

export const catalogKinds = ['node', 'service', 'check'] as const;

export function isEqual({ compared, equal, catalog }: Verification): boolean {
  if (compared !== equal) return false;
  return catalog === null || (catalog.failure === '' && catalog.compared === catalog.equal);
}
