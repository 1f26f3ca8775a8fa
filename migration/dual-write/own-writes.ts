import { countLeading } from '../../src/kernel/binary-search.ts';
import { isTree, keyTarget, pathOf, type WriteTarget } from '../consul/rules/write-target.ts';

/** How long a write is remembered. The copier is never later than this, unless it is paused. */
const rememberedMs = 120_000;
/** The values are estimates. */
const writesMax = 100_000;
const treesMax = 1000;

/** A write at Consul, with the ModifyIndex that it got there. */
interface OwnWrite {
  readonly index: number;
  readonly deleted: boolean;
  /** A session held the key after the write. */
  readonly locked?: boolean;
}

interface Remembered extends OwnWrite {
  readonly atMs: number;
}

/** A write whose index Consul did not tell. It is above `afterIndex`, and at most `upToIndex`. */
interface UnindexedWrite {
  readonly afterIndex: number;
  upToIndex: number;
  readonly atMs: number;
}

/** What this gateway wrote at Consul in the last minutes, and the outcome of writes that it had to look up at Consul. */
export class OwnWrites {
  readonly #monoMs: () => number;
  /** By key, ordered by index: one key may have all of them. When the newer writes are many or old, they take the place of the older ones. */
  #newer = new Map<string, Remembered[]>();
  #older = new Map<string, Remembered[]>();
  #newerCount = 0;
  #newerSinceMs = -Infinity;
  #trees: readonly (Remembered & { readonly prefix: string })[] = [];
  /** By target, and the targets in the order of their last write. */
  readonly #unindexed = new Map<WriteTarget, UnindexedWrite[]>();
  readonly #unindexedTrees = new Set<WriteTarget>();

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  note(key: string, { index, deleted, locked = false }: OwnWrite): void {
    const atMs = this.#monoMs();
    const write = { index, deleted, locked, atMs };
    if (this.#newerCount >= writesMax || atMs - this.#newerSinceMs >= rememberedMs) {
      this.#older = this.#newer;
      this.#newer = new Map();
      this.#newerCount = 0;
      this.#newerSinceMs = atMs;
    }
    this.#newerCount += 1;
    const writes = this.#newer.get(key);
    if (writes === undefined) this.#newer.set(key, [write]);
    else writes.splice(countUpTo(writes, index), 0, write);
  }

  /** Notes the deletion of all keys below a prefix. */
  noteTree(prefix: string, index: number): void {
    const atMs = this.#monoMs();
    const recent = this.#trees.filter((tree) => atMs - tree.atMs < rememberedMs).slice(1 - treesMax);
    this.#trees = [...recent, { prefix, index, deleted: true, atMs }];
  }

  /**
   * Notes writes that Consul applied, or may have applied, without telling their index: a plain PUT, or a transaction whose
   * response was lost. `afterIndex`: an index that Consul had before they were sent.
   */
  noteUnindexed(targets: readonly WriteTarget[], afterIndex: number): void {
    const atMs = this.#monoMs();
    for (const target of targets) {
      const writes = this.#unindexed.get(target) ?? [];
      while (atMs - (writes[0]?.atMs ?? atMs) >= rememberedMs) writes.shift();
      writes.push({ afterIndex, upToIndex: Infinity, atMs });
      this.#unindexed.delete(target);
      this.#unindexed.set(target, writes);
      if (isTree(target)) this.#unindexedTrees.add(target);
    }
    for (const [target, writes] of this.#unindexed) {
      if (this.#unindexed.size <= writesMax && atMs - (writes.at(-1)?.atMs ?? 0) < rememberedMs) break;
      this.#unindexed.delete(target);
      this.#unindexedTrees.delete(target);
    }
  }

  /** Consul showed a key at this index, so no earlier write of it has a higher one. */
  lookedUp(key: string, index: number): void {
    const writes = this.#unindexed.get(keyTarget(key)) ?? [];
    const open = writes.slice(writes.findLastIndex(({ upToIndex }) => upToIndex !== Infinity) + 1);
    for (const write of open) write.upToIndex = index;
  }

  /** Whether the version of a key with this index may be a write that `noteUnindexed` was told of. */
  mayBeOwn(key: string, index: number): boolean {
    const nowMs = this.#monoMs();
    const trees = [...this.#unindexedTrees].filter((tree) => key.startsWith(pathOf(tree)));
    return [keyTarget(key), ...trees].some((target) =>
      this.#unindexed
        .get(target)
        ?.some(
          ({ afterIndex, upToIndex, atMs }) =>
            afterIndex < index && index <= upToIndex && nowMs - atMs < rememberedMs,
        ),
    );
  }

  /** The newest write of a key up to an index. */
  latest(key: string, index: number): OwnWrite | undefined {
    let latest: Remembered | undefined;
    const look = (write: Remembered): void => {
      if (write.index <= index && write.index > (latest?.index ?? 0)) latest = write;
    };
    for (const tree of this.#trees) if (key.startsWith(tree.prefix)) look(tree);
    // The transaction that deletes a tree may write a key of it anew, under the same index.
    for (const writes of [this.#older, this.#newer]) {
      const ofKey = writes.get(key) ?? [];
      const write = ofKey[countUpTo(ofKey, index) - 1];
      if (write === undefined) continue;
      if (write.index === latest?.index) latest = write;
      else look(write);
    }
    if (latest === undefined) return undefined;
    // On a quiet gateway a write stays here for long. An old lock must not explain what happens to its key today.
    const isLocked = latest.locked === true && this.#monoMs() - latest.atMs < rememberedMs;
    return { index: latest.index, deleted: latest.deleted, ...(isLocked && { locked: true }) };
  }
}

/** How many of the ordered writes have this index or a lower one. */
function countUpTo(writes: readonly OwnWrite[], index: number): number {
  return countLeading(writes, (write) => write.index <= index);
}
