import { pMapIterable } from 'p-map';
import { isUnnameable } from '../http/connection.ts';
import { splitLeaves, type PlannedLeaf } from '../rules/leaves.ts';
import { planLeaves, type LeafSizer, type NameSource } from './plan-leaves.ts';

export interface LeafWalk<T> {
  readonly prefixes: readonly string[];
  /** The key names of each side. */
  readonly sides: readonly NameSource[];
  readonly sizer: LeafSizer;
  /** How many leaves are read at a time. */
  readonly ahead: number;
  /** Reads a leaf on all sides. Resolves to null if it is too large for one response. */
  readonly read: (leaf: PlannedLeaf) => Promise<T | null>;
  /** Is called with the number of names in each piece of the plan. */
  readonly onNames?: (count: number) => void;
}

/** `unnameable`: Consul accepts no URL that names the keys of the leaf. */
export type WalkedLeaf<T> =
  | { readonly kind: 'read'; readonly leaf: PlannedLeaf; readonly value: T }
  | { readonly kind: 'unnameable'; readonly leaf: PlannedLeaf };

/** A response that was too large has at least this size. */
const tooLargeBytes = 16 * 1024 * 1024;

/**
 * Reads all keys that any side has, leaf by leaf in bytewise order. A leaf that is too large for one response is split, and its
 * pieces take its place. The initial copy, the comparison and reverse replication all walk this way.
 */
export function walkLeaves<T>(walk: LeafWalk<T>): AsyncGenerator<WalkedLeaf<T>, void, undefined> {
  const { prefixes, sides, sizer, onNames = () => {} } = walk;
  async function* planned(): AsyncGenerator<PlannedLeaf, void, undefined> {
    for (const prefix of prefixes) yield* planLeaves(prefix, sides, sizer.namesMax, onNames);
  }
  return readAll(walk, planned());
}

async function* readAll<T>(
  walk: LeafWalk<T>,
  leaves: AsyncIterable<PlannedLeaf> | Iterable<PlannedLeaf>,
): AsyncGenerator<WalkedLeaf<T>, void, undefined> {
  const results = pMapIterable(leaves, (leaf) => readOne(walk, leaf), { concurrency: walk.ahead });
  for await (const result of results) {
    if (result.kind === 'too-large') yield* readAll(walk, piecesOf(result.leaf));
    else yield result;
  }
}

async function readOne<T>(
  { read, sizer }: LeafWalk<T>,
  leaf: PlannedLeaf,
): Promise<WalkedLeaf<T> | { readonly kind: 'too-large'; readonly leaf: PlannedLeaf }> {
  try {
    const value = await read(leaf);
    if (value !== null) return { kind: 'read', leaf, value };
    sizer.learn(leaf.names.length, tooLargeBytes);
    return { kind: 'too-large', leaf };
  } catch (error) {
    if (!isUnnameable(error)) throw error;
    return { kind: 'unnameable', leaf };
  }
}

function piecesOf({ prefix, names }: PlannedLeaf): Iterable<PlannedLeaf> {
  if (names.length <= 1) return [{ prefix: names[0] ?? prefix, tree: false, names }];
  return splitLeaves(prefix, names, () => Math.ceil(names.length / 4));
}
