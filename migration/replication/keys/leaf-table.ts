import { countLeading } from '../../../src/kernel/binary-search.ts';
import { commonPrefix, compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import type { Leaf } from '../../consul/rules/leaves.ts';
import { noContent, type LeafContent, type LeafPart } from './leaf-part.ts';
import { throughCharacter } from './leaf-planner.ts';

/** The leaves of one rule, in bytewise order. They are disjoint, and there may be gaps between them. */
export class LeafTable {
  readonly #leaves: LeafPart[] = [];
  readonly #prefix: string;
  readonly #totals = { items: 0, valueBytes: 0, kept: 0, unproved: 0, locks: 0, leftOut: 0 };
  readonly #troubled = new Set<LeafPart>();
  readonly #locked = new Set<LeafPart>();

  constructor(rulePrefix: string) {
    this.#prefix = rulePrefix;
  }

  get all(): readonly LeafPart[] {
    return this.#leaves;
  }

  /** The sums over all leaves. `leftOut`: those of the `items` that cannot be copied. */
  get totals(): Readonly<Record<'items' | 'valueBytes' | 'kept' | 'unproved' | 'locks' | 'leftOut', number>> {
    return this.#totals;
  }

  /** The leaves that are uncertain or have skipped keys, in order. */
  get troubled(): readonly LeafPart[] {
    return [...this.#troubled].toSorted((a, b) => compareUtf8(a.prefix, b.prefix));
  }

  /** The keys whose lock a session of Consul holds. */
  get locks(): readonly string[] {
    return [...this.#locked].flatMap(({ content }) => content.locks);
  }

  /** Whether one leaf covers every key of the rule. */
  get isWhole(): boolean {
    const [first] = this.#leaves;
    return first?.tree === true && first.prefix === this.#prefix;
  }

  find(key: string): LeafPart | undefined {
    const leaf = this.#leaves[this.#countWhile((prefix) => compareUtf8(prefix, key) <= 0) - 1];
    return leaf?.covers(key) === true ? leaf : undefined;
  }

  /** The leaves whose prefix begins with this one. */
  below(prefix: string): readonly LeafPart[] {
    const end = this.#countWhile((other) => compareUtf8(other, prefix) < 0 || other.startsWith(prefix));
    return this.#leaves.slice(this.#positionOf(prefix), end);
  }

  /** The widest leaf around a key in a gap that overlaps no other leaf. */
  gapAround(key: string): Leaf {
    const at = this.#positionOf(key);
    const neighbours = this.#leaves.slice(Math.max(0, at - 1), at + 1);
    if (neighbours.length === 0) return { prefix: this.#prefix, tree: true };
    const shared = Math.max(...neighbours.map(({ prefix }) => commonPrefix([prefix, key]).length));
    return { prefix: throughCharacter(key, shared), tree: shared < key.length };
  }

  add(leaf: LeafPart): void {
    this.#leaves.splice(this.#positionOf(leaf.prefix), 0, leaf);
    leaf.onContent = (before) => this.#recount(leaf, before, leaf.content);
    leaf.onContent(noContent);
  }

  remove(leaf: LeafPart): void {
    const at = this.#positionOf(leaf.prefix);
    if (this.#leaves[at] !== leaf) return;
    this.#leaves.splice(at, 1);
    leaf.onContent = undefined;
    this.#recount(leaf, leaf.content, noContent);
  }

  #recount(leaf: LeafPart, before: LeafContent, after: LeafContent): void {
    const totals = this.#totals;
    for (const name of ['items', 'valueBytes', 'kept', 'unproved'] as const)
      totals[name] += after[name] - before[name];
    totals.locks += after.locks.length - before.locks.length;
    totals.leftOut += leftOutOf(after) - leftOutOf(before);
    if (after.unproved > 0 || after.isFiltered || after.skipped.length > 0) this.#troubled.add(leaf);
    else this.#troubled.delete(leaf);
    if (after.locks.length > 0) this.#locked.add(leaf);
    else this.#locked.delete(leaf);
  }

  #positionOf(prefix: string): number {
    return this.#countWhile((other) => compareUtf8(other, prefix) < 0);
  }

  /** A binary search: `isSo` holds for the prefixes of the first leaves, and for no later one. */
  #countWhile(isSo: (prefix: string) => boolean): number {
    return countLeading(this.#leaves, (leaf) => isSo(leaf.prefix));
  }
}

/** A leaf that cannot be named has no items. */
function leftOutOf({ skipped }: LeafContent): number {
  return skipped.filter(({ why }) => why !== 'unnameable').length;
}
