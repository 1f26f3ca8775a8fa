import { must } from '../../src/kernel/assert.ts';
import { keyOfTopic, prefixOfManyKeys, topic } from '../../src/state/topics.ts';

const prefixTopic = topic.keyPrefix('');

/** Whether a topic names keys: one, or those with a prefix. */
export function isAboutKeys(name: string): boolean {
  return keyOfTopic(name) !== undefined || name.startsWith(prefixTopic);
}

/** Finds what depends on topics that changed. */
export class TopicIndex<T> {
  readonly #byTopic = new Map<string, Set<T>>();
  /** Number of dependencies per length of the key prefix that they name. Bounds the look-ups for each changed key. */
  readonly #prefixLengths = new Map<number, number>();

  add(dependent: T, topics: Iterable<string>): void {
    for (const name of topics) {
      let dependents = this.#byTopic.get(name);
      if (dependents === undefined) this.#byTopic.set(name, (dependents = new Set()));
      dependents.add(dependent);
      this.#countPrefix(name, 1);
    }
  }

  /** `topics`: the topics with which the dependent was added. */
  remove(dependent: T, topics: Iterable<string>): void {
    for (const name of topics) {
      const dependents = must(this.#byTopic.get(name));
      dependents.delete(dependent);
      if (dependents.size === 0) this.#byTopic.delete(name);
      this.#countPrefix(name, -1);
    }
  }

  /** What depends on any of these topics. */
  affected(topics: Iterable<string>): ReadonlySet<T> {
    const affected = new Set<T>();
    if (this.#byTopic.size === 0) return affected;
    for (const name of topics) {
      this.#collect(name, affected);
      const key = keyOfTopic(name);
      if (key === undefined) {
        const prefix = prefixOfManyKeys(name);
        if (prefix !== undefined) this.#collectBelow(prefix, affected);
        continue;
      }
      for (const length of this.#prefixLengths.keys()) {
        if (length <= key.length) this.#collect(topic.keyPrefix(key.slice(0, length)), affected);
      }
    }
    return affected;
  }

  #collectBelow(prefix: string, into: Set<T>): void {
    const [keys, lists] = [topic.key(prefix), topic.keyPrefix(prefix)];
    for (const name of this.#byTopic.keys()) {
      if (name.startsWith(keys) || name.startsWith(lists) || lists.startsWith(name))
        this.#collect(name, into);
    }
  }

  #collect(name: string, into: Set<T>): void {
    const dependents = this.#byTopic.get(name);
    if (dependents !== undefined) for (const dependent of dependents) into.add(dependent);
  }

  #countPrefix(name: string, by: 1 | -1): void {
    if (!name.startsWith(prefixTopic)) return;
    const length = name.length - prefixTopic.length;
    const count = (this.#prefixLengths.get(length) ?? 0) + by;
    if (count === 0) this.#prefixLengths.delete(length);
    else this.#prefixLengths.set(length, count);
  }
}
