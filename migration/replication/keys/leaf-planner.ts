import { commonPrefix } from '../../../src/kernel/utf8-order.ts';
import { planLeaves, namesOfReader } from '../../consul/read/plan-leaves.ts';
import { hasTrueName } from '../../consul/rules/key-rules.ts';
import { branchesOf, type PlannedLeaf } from '../../consul/rules/leaves.ts';
import type { ReplicationDeps } from '../deps.ts';

/** How many entries are read to learn their size. */
const sampleSize = 8;

/** About the size of a list of these names. */
export function namesBytes(names: readonly string[]): number {
  return names.reduce((sum, name) => sum + name.length + 3, 0);
}

/** About the size of entries in a list, where values are in base64. */
export function entryBytes(nameBytes: number, valueBytes: number, entries = 1): number {
  return nameBytes + (valueBytes * 4) / 3 + 90 * entries;
}

/**
 * Divides two or more sorted names at the first character in which they differ. Each prefix ends with that character, so that most
 * new keys are in a leaf at once: `a/x1`, `a/x2` and `a/y1` give `a/x*` and `a/y*`.
 */
export function branchLeaves(names: readonly string[]): readonly PlannedLeaf[] {
  const shared = commonPrefix(names);
  const branches = [...branchesOf(shared, names)].map((branch) => ({
    prefix: throughCharacter(branch[0] ?? '', shared.length),
    tree: true,
    names: branch,
  }));
  return names[0] === shared ? [{ prefix: shared, tree: false, names: [shared] }, ...branches] : branches;
}

/** The start of a name up to and including the character at `at`, which may take two code units. */
export function throughCharacter(name: string, at: number): string {
  return name.slice(0, at + ((name.codePointAt(at) ?? 0) > 0xffff ? 2 : 1));
}

/** Divides a leaf until none has more than `namesMax` names. */
export function* leavesOf(leaf: PlannedLeaf, namesMax: number): Generator<PlannedLeaf, void, undefined> {
  if (leaf.names.length <= Math.max(1, namesMax)) yield leaf;
  else for (const branch of branchLeaves(leaf.names)) yield* leavesOf(branch, namesMax);
}

/** How many of these names a leaf may have, judged by the size of a few values. */
export async function namesPerLeaf(
  { reader, limits }: ReplicationDeps,
  names: readonly string[],
  signal: AbortSignal,
): Promise<number> {
  const step = Math.ceil(names.length / sampleSize);
  const sample = Array.from({ length: sampleSize }, (_, at) => names[at * step] ?? []).flat();
  let bytes = 1;
  for (const read of await reader.getAll(sample.filter(hasTrueName), { signal }))
    if (read.kind === 'read' && read.entry !== null)
      bytes += entryBytes(read.entry.key.length, read.entry.value.length);
  return Math.min(limits.leafNamesMax, Math.floor((limits.leafBytesAim * sample.length) / bytes));
}

/** Consul's names below a prefix, in several requests if they are too many for one response. */
export async function namesAtConsul({ reader }: ReplicationDeps, prefix: string): Promise<readonly string[]> {
  const pieces: (readonly string[])[] = [];
  for await (const { names } of planLeaves(
    prefix,
    [namesOfReader(reader)],
    () => Infinity,
    () => undefined,
  ))
    pieces.push(names);
  return pieces.flat();
}
