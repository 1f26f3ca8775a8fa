import { countLeading } from '../../../src/kernel/binary-search.ts';
import { commonPrefix, compareUtf8 } from '../../../src/kernel/utf8-order.ts';

/**
 * A piece of the key space that one response of Consul covers. With `tree` it has all keys that start with `prefix`, else the
 * one key. The leaves of a plan are disjoint, and in bytewise order.
 */
export type Leaf = { readonly prefix: string; readonly tree: boolean };

export type PlannedLeaf = Leaf & {
  /** The names that were known in it when it was planned, sorted. */
  readonly names: readonly string[];
};

/**
 * Splits the names below `prefix` into leaves of at most `namesMax()` names. That is asked for each leaf, since the caller
 * learns meanwhile how large entries are. Names are split where they differ, character by character: a flat directory of a
 * million keys splits as well as a deep tree.
 */
export function* splitLeaves(
  prefix: string,
  names: readonly string[],
  namesMax: () => number,
): Generator<PlannedLeaf, void, undefined> {
  if (names.length === 0) return;
  if (names.length <= Math.max(1, namesMax())) {
    yield { prefix, tree: true, names };
    return;
  }
  if (names[0] === prefix) yield { prefix, tree: false, names: [prefix] };
  for (const branch of branchesOf(prefix, names)) yield* splitLeaves(commonPrefix(branch), branch, namesMax);
}

/** Groups sorted names by the character that follows their prefix. The prefix itself is in no group. */
export function* branchesOf(prefix: string, names: readonly string[]): Generator<readonly string[]> {
  for (let from = names[0] === prefix ? 1 : 0; from < names.length;) {
    const next = characterAt(names[from] ?? '', prefix.length);
    const to = countLeading(names, (name, at) => at <= from || characterAt(name, prefix.length) === next);
    yield names.slice(from, to);
    from = to;
  }
}

function characterAt(name: string, at: number): number {
  return name.codePointAt(at) ?? -1;
}

/** Whether a run that ended with the leaf `last` has done the key. Null: nothing was done. */
export function isDone(last: Leaf | null, key: string): boolean {
  if (last === null) return false;
  return (last.tree && key.startsWith(last.prefix)) || compareUtf8(key, last.prefix) <= 0;
}

/** Sorted, and without prefixes that another one covers. */
export function normalisePrefixes(prefixes: readonly string[]): readonly string[] {
  const sorted = [...new Set(prefixes)].toSorted(compareUtf8);
  return sorted.filter((prefix, at) => !sorted.slice(0, at).some((earlier) => prefix.startsWith(earlier)));
}
