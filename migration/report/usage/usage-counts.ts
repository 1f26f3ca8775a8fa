import { flat } from '../../../src/kernel/flat-text.ts';
import type { ClientRef } from '../evidence/snapshot.ts';

/** `reads` and `writes` are of all requests; the others say how many of these were made in which way. */
export const usageKinds = [
  'reads',
  'consistent',
  'stale',
  'blocking',
  'writes',
  'locks',
  'transactions',
] as const;
export type UsageKind = (typeof usageKinds)[number];
export type Uses = Record<UsageKind, number>;

/** What one client did with the keys under a prefix. */
export interface UsageRow extends ClientRef {
  readonly prefix: string;
  readonly uses: Uses;
}

/** Prefixes that one request wrote together, so they need one owner. Of `trees` it deleted everything. */
export interface Tie {
  readonly prefixes: readonly string[];
  readonly trees: readonly string[];
}

export interface Usage {
  readonly rows: readonly UsageRow[];
  readonly ties: readonly Tie[];
  /** There were more ties than are kept. */
  readonly isTieLost: boolean;
}

/** Keys are counted under their first so many segments, and under no longer prefix than this. */
const [depthMax, prefixLengthMax] = [3, 256];
export const [rowsMax, tiesMax] = [4_096, 512];
const otherClients: ClientRef = { accessor: '', address: '(others)' };

export function noUses(): Uses {
  return { reads: 0, consistent: 0, stale: 0, blocking: 0, writes: 0, locks: 0, transactions: 0 };
}

export function addUses(into: Uses, more: Uses): void {
  for (const kind of usageKinds) into[kind] += more[kind];
}

/** The prefix under which a key is counted: it ends in a slash, or is empty. */
export function usagePrefix(key: string): string {
  let end = 0;
  for (let depth = 0; depth < depthMax; depth += 1) {
    const slash = key.indexOf('/', end);
    if (slash < 0 || slash >= prefixLengthMax) break;
    end = slash + 1;
  }
  return key.length > prefixLengthMax ? flat(key.slice(0, end)) : key.slice(0, end);
}

/** `a/` for `a/b/`, and empty for `a/`. */
export function parentPrefix(prefix: string): string {
  return prefix.length < 2 ? '' : prefix.slice(0, prefix.lastIndexOf('/', prefix.length - 2) + 1);
}

/**
 * Counts who uses which prefix at one gateway, in bounded memory. When the rows are full, the least used ones move up to their
 * parent prefix: busy prefixes keep their detail, and no request is lost from the sums.
 */
export class UsageCounts {
  readonly #rows = new Map<string, UsageRow>();
  readonly #ties = new Map<string, Tie>();
  #isTieLost = false;

  /** The counts of a client under a prefix, to be added to at once. */
  of(client: ClientRef, prefix: string): Uses {
    const known = this.#rows.get(idOf(client, prefix));
    if (known !== undefined) return known.uses;
    if (this.#rows.size >= rowsMax) this.#makeRoom();
    return this.#row(client, prefix).uses;
  }

  tie(prefixes: readonly string[], trees: readonly string[]): void {
    const tie = { prefixes: [...new Set(prefixes)].toSorted(), trees: [...new Set(trees)].toSorted() };
    if (tie.prefixes.length < 2 && tie.trees.length === 0) return;
    const id = JSON.stringify(tie);
    if (this.#ties.size < tiesMax) this.#ties.set(id, tie);
    else this.#isTieLost ||= !this.#ties.has(id);
  }

  usage(): Usage {
    return structuredClone({
      rows: [...this.#rows.values()],
      ties: [...this.#ties.values()],
      isTieLost: this.#isTieLost,
    });
  }

  #row({ accessor, address }: ClientRef, prefix: string): UsageRow {
    const id = idOf({ accessor, address }, prefix);
    const row = this.#rows.get(id) ?? { accessor, address, prefix, uses: noUses() };
    this.#rows.set(id, row);
    return row;
  }

  #makeRoom(): void {
    const weight = ({ uses }: UsageRow): number => uses.reads + uses.writes;
    while (this.#rows.size > rowsMax * 0.75) {
      const least = [...this.#rows.values()].toSorted((a, b) => weight(a) - weight(b)).slice(0, rowsMax / 2);
      for (const row of least) this.#rows.delete(idOf(row, row.prefix));
      // A row that cannot move up gives up its client instead.
      for (const row of least)
        addUses(this.#row(row.prefix === '' ? otherClients : row, parentPrefix(row.prefix)).uses, row.uses);
    }
  }
}

function idOf({ accessor, address }: ClientRef, prefix: string): string {
  return `${accessor} ${address} ${prefix}`;
}
