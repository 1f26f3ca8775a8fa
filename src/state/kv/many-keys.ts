import { keyOfTopic, topic } from '../topics.ts';

/** To tell everybody of more keys at once would stall the event loop. */
const keysAtOnceMax = 2000;
const keysPerPart = 500;

/** The keys that a large command changes. One topic, `topic.keysBelow`, stands for them at first; they follow in parts. */
export class ManyKeys {
  /** As JSON: the garbage collector would have to visit a million strings. */
  readonly #parts: string[] = [];
  #prefix: string | undefined;
  /** How many other topics there were at the last look. */
  #others = 0;

  /** Takes the topics of keys out of the set, if there are many. */
  takeFrom(touched: Set<string>): void {
    if (touched.size < this.#others + keysAtOnceMax) return;
    if (this.#prefix !== undefined) touched.delete(topic.keysBelow(this.#prefix));
    const keys: string[] = [];
    for (const name of touched) {
      const key = keyOfTopic(name);
      if (key === undefined) continue;
      touched.delete(name);
      keys.push(key);
      this.#prefix ??= key;
      while (!key.startsWith(this.#prefix)) this.#prefix = this.#prefix.slice(0, -1);
    }
    while (keys.length > 0) this.#parts.push(JSON.stringify(keys.splice(0, keysPerPart)));
    if (this.#prefix !== undefined) touched.add(topic.keysBelow(this.#prefix));
    this.#others = touched.size;
  }

  get isEmpty(): boolean {
    return this.#parts.length === 0;
  }

  /** The topics of some keys that were not handed out yet. */
  nextPart(): ReadonlySet<string> {
    return new Set((JSON.parse(this.#parts.shift() ?? '[]') as string[]).map(topic.key));
  }
}
