import { keyOfTopic, prefixOfManyKeys } from '../../src/state/topics.ts';

/** Which keys changed lately, in order. A position in this order is a number that grows with every change. */
export class RecentKeys {
  readonly #max: number;
  /** The topic of each change, and the index of its commit, which is no lower than the key's. */
  readonly #changes: string[] = [];
  readonly #indexes: number[] = [];
  /** The position of the first of them. */
  #first = 0;
  /** All changes above this index are there. */
  #since: number;

  /** `index`: the highest so far. */
  constructor(index: number, max = 10_000) {
    this.#since = index;
    this.#max = max;
  }

  /** The position behind the last change. */
  get end(): number {
    return this.#first + this.#changes.length;
  }

  /** A commit changed these topics, and the highest index is now this one. */
  note(topics: ReadonlySet<string>, index: number): void {
    for (const name of topics) {
      if (topics.size >= 2 * this.#max || prefixOfManyKeys(name) !== undefined) {
        // There is no room for them, so every position so far is forgotten.
        this.#drop(this.#changes.length);
        this.#first += 1;
        this.#since = index;
        return;
      }
      if (keyOfTopic(name) === undefined) continue;
      this.#changes.push(name);
      this.#indexes.push(index);
      if (this.#changes.length >= 2 * this.#max) this.#drop(this.#max);
    }
  }

  /** The position of the first change above an index. Undefined: it may be forgotten. */
  positionAfter(index: number): number | undefined {
    if (index < this.#since) return undefined;
    const at = this.#indexes.findLastIndex((each) => each <= index);
    return this.#first + at + 1;
  }

  /** The keys below a prefix that changed from a position on, each once. Undefined: some are forgotten. */
  from(position: number, prefix: string): readonly string[] | undefined {
    if (position < this.#first) return undefined;
    const keys = new Set<string>();
    for (let at = position - this.#first; at < this.#changes.length; at++) {
      const key = keyOfTopic(this.#changes[at] as string) as string;
      if (key.startsWith(prefix)) keys.add(key);
    }
    return [...keys];
  }

  #drop(count: number): void {
    this.#changes.splice(0, count);
    this.#first += count;
    this.#since = this.#indexes.splice(0, count).at(-1) ?? this.#since;
  }
}
