import { countLeading } from '../../../src/kernel/binary-search.ts';
import type { Leaf } from '../../consul/rules/leaves.ts';
import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import { hasTrueName } from '../../consul/rules/key-rules.ts';
import { LeafState } from './leaf-state.ts';

/** The leaves of one rule, in bytewise order. They are disjoint, and each has as short a prefix as its neighbours allow. */
export class LeafTable {
  #leaves: LeafState[] = [];
  readonly #prefix: string;
  /** Whether another rule covers some keys below a prefix. A leaf is never widened over those keys, because there may be many. */
  readonly hasRuleBelow: (prefix: string) => boolean;

  constructor(rulePrefix: string, hasRuleBelow: (prefix: string) => boolean) {
    this.hasRuleBelow = hasRuleBelow;
    this.#prefix = rulePrefix;
  }

  get all(): readonly LeafState[] {
    return this.#leaves;
  }

  /** Whether one leaf covers every key of the rule. */
  get isWhole(): boolean {
    const [only] = this.#leaves;
    return this.#leaves.length === 1 && only !== undefined && only.tree && only.prefix === this.#prefix;
  }

  find(key: string): LeafState | undefined {
    const leaf = this.#leaves[this.#countWhile((prefix) => compareUtf8(prefix, key) <= 0) - 1];
    return leaf?.covers(key) === true ? leaf : undefined;
  }

  /** The leaves whose prefix begins with this one. */
  below(prefix: string): readonly LeafState[] {
    const isBefore = (other: string): boolean => compareUtf8(other, prefix) < 0;
    const end = this.#countWhile((other) => isBefore(other) || other.startsWith(prefix));
    return this.#leaves.slice(this.#countWhile(isBefore), end);
  }

  /** A binary search: `isSo` holds for the prefixes of the first leaves, and for no later one. */
  #countWhile(isSo: (prefix: string) => boolean): number {
    return countLeading(this.#leaves, (leaf) => isSo(leaf.prefix));
  }

  /**
   * Replaces leaves by others that cover the same keys, and returns the new ones. Leaves that no request can name are left
   * out.
   */
  insert(places: readonly Leaf[], insteadOf: readonly LeafState[] = []): readonly LeafState[] {
    for (const leaf of insteadOf) {
      leaf.isReplaced = true;
      leaf.interrupt();
    }
    this.#leaves = this.#leaves.filter((leaf) => !leaf.isReplaced);
    const made = places.filter(({ prefix }) => hasTrueName(prefix)).map((place) => ({ place, leaf: place }));
    const all: Leaf[] = [...this.#leaves, ...made.map(({ place }) => place)].toSorted(byPrefix);
    const added = new Set<Leaf>(made.map(({ place }) => place));
    const leaves: LeafState[] = [];
    const news: LeafState[] = [];
    all.forEach((place, at) => {
      if (!added.has(place)) {
        leaves.push(place as LeafState);
        return;
      }
      const prefix = place.tree
        ? widened(this.#shortest(place.prefix), all[at - 1]?.prefix, place.prefix, all[at + 1]?.prefix)
        : place.prefix;
      const leaf = new LeafState(prefix, place.tree);
      leaves.push(leaf);
      news.push(leaf);
    });
    this.#leaves = leaves;
    return news;
  }

  /** The shortest start of a prefix below which all keys belong to this rule. If there is none, the prefix itself. */
  #shortest(prefix: string): string {
    let { length } = this.#prefix;
    while (length < prefix.length && this.hasRuleBelow(prefix.slice(0, length))) length += 1;
    return prefix.slice(0, length);
  }

  /** Takes leaves as they are, from a cursor. */
  restore(leaves: readonly LeafState[]): void {
    this.#leaves = leaves.toSorted(byPrefix);
  }
}

function byPrefix(a: Leaf, b: Leaf): number {
  return compareUtf8(a.prefix, b.prefix) || Number(a.tree) - Number(b.tree);
}

/** Shortens a prefix as far as its neighbours allow. Most new keys are then in a leaf at once. */
function widened(
  least: string,
  before: string | undefined,
  prefix: string,
  after: string | undefined,
): string {
  const apart = Math.max(
    before === undefined ? -1 : shared(before, prefix),
    after === undefined ? -1 : shared(prefix, after),
  );
  let length = Math.max(least.length, apart + 1);
  if (length >= prefix.length) return prefix;
  // Never between the halves of a surrogate pair.
  const last = prefix.charCodeAt(length - 1);
  if (length > 0 && last >= 0xd800 && last <= 0xdbff) length += 1;
  return prefix.slice(0, length);
}

function shared(a: string, b: string): number {
  let length = 0;
  while (length < a.length && length < b.length && a[length] === b[length]) length += 1;
  return length;
}
