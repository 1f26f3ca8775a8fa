import { addHash } from './distinct.ts';
import { emptyCell, emptyScope, visibilityScopes, type EmptyCell, type EmptyScope } from './empty.ts';
import { addHistogram } from './histogram.ts';
import {
  differenceKinds,
  type DifferenceKind,
  type EvidenceCell,
  type MismatchKind,
  type ScopeEvidence,
} from './snapshot.ts';
import type { HitCluster } from './statistics.ts';

// Adds up what gateways counted on their own. The order of adding does not matter.

export type CellSum = EmptyCell;
export type ScopeSum = EmptyScope;

/** Clusters of one key are added up, provided that the parts have one secret (see `redaction.secretId`). */
export function sumCells(cells: Iterable<EvidenceCell>): CellSum {
  const sum = emptyCell();
  const clusters = new Map<string, { key: string; transient: number; persistent: number }>();
  for (const cell of cells) {
    addNumbers(sum.counts, cell.counts);
    for (const kind of differenceKinds) addNumbers(sum.kinds[kind], cell.kinds[kind]);
    addNumbers(sum.access, cell.access);
    sum.longestOpenMs = Math.max(sum.longestOpenMs, cell.longestOpenMs);
    addHistogram(sum.openMs, cell.openMs);
    sum.noise.compared += cell.noise.compared;
    sum.noise.differed += cell.noise.differed;
    for (const kind of differenceKinds) {
      const more = cell.noise.kinds[kind] ?? 0;
      if (more > 0) sum.noise.kinds[kind] = (sum.noise.kinds[kind] ?? 0) + more;
    }
    for (const { key, transient, persistent } of cell.clusters) {
      const known = clusters.get(key) ?? { key, transient: 0, persistent: 0 };
      clusters.set(key, known);
      known.transient += transient;
      known.persistent += persistent;
    }
    addNumbers(sum.otherClusters, cell.otherClusters);
    addHistogram(sum.latency.source, cell.latency.source);
    addHistogram(sum.latency.here, cell.latency.here);
    addHistogram(sum.wake.later, cell.wake.later);
    addHistogram(sum.wake.earlier, cell.wake.earlier);
    sum.wake.indexSteps += cell.wake.indexSteps;
    sum.wake.missedWakes += cell.wake.missedWakes;
    for (const [at, age] of cell.ages.entries()) {
      const into = sum.ages[at];
      if (into === undefined) continue;
      into.n += age.n;
      into.open += age.open;
    }
  }
  sum.clusters = [...clusters.values()];
  return sum;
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

/** Differences by key, for `rateInterval`. */
export function clustersOf(sum: CellSum, of: 'persistent' | 'transient' | 'all'): readonly HitCluster[] {
  const hitsOf = (counts: { readonly transient: number; readonly persistent: number }): number =>
    (of === 'transient' ? 0 : counts.persistent) + (of === 'persistent' ? 0 : counts.transient);
  const named = sum.clusters.map((cluster) => ({ hits: hitsOf(cluster), keys: 1 }));
  const others = hitsOf(sum.otherClusters);
  const all = [...named, { hits: others, keys: Math.min(sum.otherClusters.keys, others) }];
  return all.filter(({ hits }) => hits > 0);
}

export function sumScopes(scopes: Iterable<ScopeEvidence>): ScopeSum {
  const sum = emptyScope();
  for (const scope of scopes) {
    sum.coverage.reads += scope.coverage.reads;
    sum.coverage.writes += scope.coverage.writes;
    sum.coverage.failed += scope.coverage.failed;
    sum.coverage.sampled += scope.coverage.sampled;
    sum.coverage.busy += scope.coverage.busy;
    sum.coverage.tooLarge += scope.coverage.tooLarge;
    for (const hash of scope.coverage.keys) addHash(sum.coverage.keys, hash);
    addHistogram(sum.staleness.low, scope.staleness.low);
    addHistogram(sum.staleness.high, scope.staleness.high);
    sum.staleness.exact += scope.staleness.exact;
    sum.staleness.bounded += scope.staleness.bounded;
    for (const [behind, reads] of scope.versionsBehind.entries()) {
      sum.versionsBehind[behind] = (sum.versionsBehind[behind] ?? 0) + reads;
    }
    for (const where of visibilityScopes) {
      for (const [at, bin] of scope.visibility[where].entries()) {
        const into = sum.visibility[where][at];
        if (into !== undefined) addCounts(into, bin, ['fresh', 'stale', 'unknown']);
      }
    }
    addNumbers(sum.agreement.zone, scope.agreement.zone);
    addNumbers(sum.agreement.all, scope.agreement.all);
    addNumbers(sum.sessions.readYourWrites, scope.sessions.readYourWrites);
    addNumbers(sum.sessions.monotonicReads, scope.sessions.monotonicReads);
    addNumbers(sum.sessions.indexRegressions, scope.sessions.indexRegressions);
    addNumbers(sum.sessions.probeReads, scope.sessions.probeReads);
    addNumbers(sum.sessions.probeCas, scope.sessions.probeCas);
    sum.sessions.forgotten += scope.sessions.forgotten;
    addNumbers(sum.linearizable, scope.linearizable);
    sum.gamma.writes += scope.gamma.writes;
    sum.gamma.violations += scope.gamma.violations;
    addHistogram(sum.gamma.badness, scope.gamma.badness);
  }
  return sum;
}

function addNumbers<T extends { [K in keyof T]: number }>(into: T, more: T): void {
  addCounts(into, more, Object.keys(into) as (keyof T)[]);
}

function addCounts<K extends PropertyKey>(
  into: Record<K, number>,
  more: Readonly<Record<K, number>>,
  names: readonly K[],
): void {
  for (const name of names) into[name] += more[name];
}
