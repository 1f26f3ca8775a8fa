import type { z } from 'zod';
import { addCounters, zeroOf } from './counters.ts';
import {
  cellCounts,
  differenceKinds,
  scopeCounts,
  type DifferenceKind,
  type MismatchKind,
} from './snapshot.ts';

// Adds up what gateways counted on their own. The order of adding does not matter, and the sum of nothing is all zeros.

export type CellSum = z.infer<typeof cellCounts>;
export type ScopeSum = z.infer<typeof scopeCounts>;

/** Clusters of one key are added up, provided that the parts have one secret (see `redaction.secretId`). */
export function sumCells(cells: readonly CellSum[]): CellSum {
  const kinds = differenceKinds.map((kind) => [kind, { transient: 0, persistent: 0 }]);
  const sum = cells.reduce(addCounters, {
    ...zeroOf(cellCounts),
    kinds: Object.fromEntries(kinds) as CellSum['kinds'],
  });
  const byKey = Map.groupBy(sum.clusters, ({ key }) => key);
  return { ...sum, clusters: [...byKey.values()].map((same) => same.reduce(addCounters)) };
}

export function sumScopes(scopes: readonly ScopeSum[]): ScopeSum {
  return scopes.reduce(addCounters, zeroOf(scopeCounts));
}

/** How many differences of each kind stayed, or cleared; kinds without any are left out. */
export function countsByKind(sum: CellSum, of: 'transient' | 'persistent'): Record<string, number> {
  const kinds = Object.entries(sum.kinds) as [DifferenceKind, CellSum['kinds'][DifferenceKind]][];
  const access = sum.access[of];
  const counts: readonly (readonly [MismatchKind, number])[] = [
    ...kinds.map(([kind, each]) => [kind, each[of] - (kind === 'status' ? access : 0)] as const),
    ['access', access],
  ];
  return Object.fromEntries(counts.filter(([, many]) => many > 0));
}
