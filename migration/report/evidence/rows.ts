import type { CellKey, EvidenceCell, ScopeEvidence, ScopeKey } from './snapshot.ts';
import { addCounters } from './counters.ts';
import { sumCells, sumScopes, type ScopeSum } from './sums.ts';
import { ResponseCounts, type ResponseCount } from '../../../compat/wire/response-counts.ts';

const cellsMax = 512;
const scopesMax = 256;
/** This many counts of responses take the room of one cell. */
const responsesPerRow = 50;
const clustersMax = 64;
/** The prefix under which cells and scopes beyond the bounds are counted. */
export const otherPrefixes = '(others)';

export interface RowLists {
  readonly cells: readonly EvidenceCell[];
  readonly scopes: readonly ScopeEvidence[];
  readonly responses?: readonly ResponseCount[];
}

/** The counts of a span of time, by rule, phase and endpoint. Beyond its bounds rules are counted together. */
export class Rows {
  readonly sent = new ResponseCounts();
  readonly #cells = new Map<string, EvidenceCell>();
  readonly #scopes = new Map<string, ScopeEvidence>();

  /** Adds lists up. The result shares no object with them. */
  static sumOf(lists: readonly RowLists[]): Rows {
    const sum = new Rows();
    for (const each of lists.flatMap(({ responses = [] }) => responses)) sum.sent.add(each);
    const [cells, scopes] = [lists.flatMap((list) => list.cells), lists.flatMap((list) => list.scopes)];
    for (const [into, same] of Map.groupBy(cells, (cell) => sum.cell(cell)))
      trimClusters(Object.assign(into, sumCells(same)));
    for (const scope of scopes) addCounters<ScopeSum>(sum.scope(scope), scope);
    return sum;
  }

  get size(): number {
    return this.#cells.size + this.#scopes.size + Math.ceil(this.responses.length / responsesPerRow);
  }

  get responses(): ResponseCount[] {
    return this.sent.all;
  }

  get cells(): EvidenceCell[] {
    return [...this.#cells.values()];
  }

  get scopes(): ScopeEvidence[] {
    return [...this.#scopes.values()];
  }

  cell(at: CellKey): EvidenceCell {
    const { of, phase, endpoint } = at;
    return existingOrNew(this.#cells, cellsMax, at, cellId, (prefix) => ({
      of,
      prefix,
      phase,
      endpoint,
      ...sumCells([]),
    }));
  }

  scope(at: ScopeKey): ScopeEvidence {
    const { of, phase } = at;
    return existingOrNew(this.#scopes, scopesMax, at, scopeId, (prefix) => ({
      of,
      prefix,
      phase,
      ...sumScopes([]),
    }));
  }
}

/** Keeps the largest clusters, since they widen intervals, and counts the others together. Among equal clusters the newest stays. */
export function trimClusters(cell: EvidenceCell): void {
  if (cell.clusters.length <= clustersMax) return;
  const ascending = cell.clusters.toSorted((a, b) => a.transient + a.persistent - b.transient - b.persistent);
  cell.clusters = ascending.slice(-clustersMax);
  for (const { transient, persistent } of ascending.slice(0, -clustersMax)) {
    cell.otherClusters.keys += 1;
    cell.otherClusters.transient += transient;
    cell.otherClusters.persistent += persistent;
  }
}

function existingOrNew<K extends ScopeKey, T>(
  all: Map<string, T>,
  max: number,
  key: K,
  idOf: (key: K) => string,
  make: (prefix: string) => T,
): T {
  const known = all.get(idOf(key));
  if (known !== undefined) return known;
  const wanted = all.size < max ? key : { ...key, prefix: otherPrefixes };
  const row = all.get(idOf(wanted)) ?? make(wanted.prefix);
  all.set(idOf(wanted), row);
  return row;
}

/** Prefixes may hold line breaks, so they come last. */
function cellId(key: CellKey): string {
  return `${key.of}\n${key.phase}\n${key.endpoint}\n${key.prefix}`;
}

function scopeId(key: ScopeKey): string {
  return `${key.of}\n${key.phase}\n${key.prefix}`;
}
