import type { Steps } from '../../../src/kernel/steps.ts';
import { commonPrefix, compareUtf8, sortedUnique } from '../../../src/kernel/utf8-order.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { hasTrueName } from '../rules/key-rules.ts';
import { branchesOf, splitLeaves, type PlannedLeaf } from '../rules/leaves.ts';
import { ConnectionError } from '../http/connection.ts';
import type { ConsulReader } from './consul-reader.ts';

/** The key names of Consul, or of a target. Null: they are too many for one response. */
export type NameSource = {
  /** All names below a prefix. */
  readonly names: (prefix: string) => Promise<readonly string[] | null>;
  /** The same, cut behind the next `/`. */
  readonly children: (prefix: string) => Promise<readonly string[] | null>;
};

/**
 * Plans the leaves below a prefix from the names of all `sides`, so that a key that only one side has is in a leaf, too. Names
 * are read in pieces that fit into one response. `onNames` is called with the number of names in each piece.
 */
export async function* planLeaves(
  prefix: string,
  sides: readonly NameSource[],
  namesMax: () => number,
  onNames: (count: number) => void,
): AsyncGenerator<PlannedLeaf, void, undefined> {
  const names = await namesOfAll(sides, (side) => side.names(prefix));
  if (names !== null) {
    onNames(names.length);
    yield* scheduler.paced(splitLeaves(prefix, names, namesMax));
    return;
  }
  const children = await namesOfAll(sides, (side) => side.children(prefix));
  if (children === null) {
    throw new ConnectionError('bad-answer', `too many keys directly under "${prefix}" to list them`);
  }
  if (children[0] === prefix) {
    onNames(1);
    yield { prefix, tree: false, names: [prefix] };
  }
  for (const group of branchesOf(prefix, children)) {
    const below = commonPrefix(group);
    if (hasTrueName(below)) yield* planLeaves(below, sides, namesMax, onNames);
    else {
      // No request can name what is below it. These names are all that is known.
      onNames(group.length);
      yield { prefix: below, tree: true, names: group };
    }
  }
}

/** Null: one side has too many, and those after it are not asked. */
async function namesOfAll(
  sides: readonly NameSource[],
  ask: (side: NameSource) => Promise<readonly string[] | null>,
): Promise<readonly string[] | null> {
  const lists: (readonly string[])[] = [];
  for (const side of sides) {
    const names = await ask(side);
    if (names === null) return null;
    lists.push(names);
  }
  return mergeNames(lists);
}

/** The names of all lists in bytewise order, each once. */
export async function mergeNames(lists: readonly (readonly string[])[]): Promise<readonly string[]> {
  return scheduler.run('merging lists of keys', mergedNames(lists));
}

function* mergedNames(lists: readonly (readonly string[])[]): Steps<readonly string[]> {
  const cursors = lists.map((names) => ({ names, at: 0 }));
  const merged: string[] = [];
  for (;;) {
    let least: string | undefined;
    for (const { names, at } of cursors) {
      const name = names[at];
      if (name === undefined || name === least) continue;
      if (least === undefined || compareUtf8(name, least) < 0) least = name;
    }
    if (least === undefined) return merged;
    const last = merged.at(-1);
    // Consul's lists are in order, except where it shows U+FFFD for bytes that are not UTF-8.
    if (last !== undefined && compareUtf8(last, least) >= 0) return sortedUnique(lists.flat());
    for (const cursor of cursors) if (cursor.names[cursor.at] === least) cursor.at += 1;
    merged.push(least);
    yield;
  }
}

export function namesOfReader(reader: Pick<ConsulReader, 'keys'>): NameSource {
  const ask = async (prefix: string, separator?: string): Promise<readonly string[] | null> => {
    const answer = await reader.keys(prefix, separator);
    return answer.kind === 'too-large' ? null : answer.names;
  };
  return { names: (prefix) => ask(prefix), children: (prefix) => ask(prefix, '/') };
}

/** Learns how large entries are, and so how many names a leaf may have for a response of about `bytesAim`. */
export class LeafSizer {
  readonly #bytesAim: number;
  readonly #namesCeiling: number;
  #bytesPerName = 1024;

  constructor(bytesAim: number, namesCeiling: number) {
    this.#bytesAim = bytesAim;
    this.#namesCeiling = namesCeiling;
  }

  readonly namesMax = (): number =>
    Math.max(1, Math.min(this.#namesCeiling, Math.floor(this.#bytesAim / this.#bytesPerName)));

  learn(names: number, bytes: number): void {
    if (names === 0) return;
    this.#bytesPerName = Math.max(16, this.#bytesPerName * 0.7 + (bytes / names) * 0.3);
  }
}
