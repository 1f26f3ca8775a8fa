import { countLeading } from '../../../src/kernel/binary-search.ts';
import { commonPrefix, compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import type { Leaf } from '../../consul/rules/leaves.ts';
import type { LeafPart } from './leaf-part.ts';
import { throughCharacter } from './leaf-planner.ts';

/** The leaves of one rule, in bytewise order. They are disjoint, and there may be gaps between them. */
export class LeafTable {
  readonly #leaves: LeafPart[] = [];
  readonly #prefix: string;

  constructor(rulePrefix: string) {
    this.#prefix = rulePrefix;
  }

  get all(): readonly LeafPart[] {
    return this.#leaves;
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
    return this.#leaves.slice(this.#placeOf(prefix), end);
  }

  /** The widest leaf around a key in a gap that overlaps no other leaf. */
  gapAround(key: string): Leaf {
    const at = this.#placeOf(key);
    const neighbours = this.#leaves.slice(Math.max(0, at - 1), at + 1);
    if (neighbours.length === 0) return { prefix: this.#prefix, tree: true };
    const shared = Math.max(...neighbours.map(({ prefix }) => commonPrefix([prefix, key]).length));
    return { prefix: throughCharacter(key, shared), tree: shared < key.length };
  }

  add(leaf: LeafPart): void {
    this.#leaves.splice(this.#placeOf(leaf.prefix), 0, leaf);
  }

  remove(leaf: LeafPart): void {
    const at = this.#placeOf(leaf.prefix);
    if (this.#leaves[at] === leaf) this.#leaves.splice(at, 1);
  }

  #placeOf(prefix: string): number {
    return this.#countWhile((other) => compareUtf8(other, prefix) < 0);
  }

  /** A binary search: `isSo` holds for the prefixes of the first leaves, and for no later one. */
  #countWhile(isSo: (prefix: string) => boolean): number {
    return countLeading(this.#leaves, (leaf) => isSo(leaf.prefix));
  }
}
