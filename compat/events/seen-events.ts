import { LRUCache } from 'lru-cache';

/** Several times as many as any agent lists. */
const idsMax = 2048;

/** The ids of the latest events. An event can arrive on several ways, and must run its handlers once. */
export class SeenEvents {
  readonly #ids = new LRUCache<string, true>({ maxSize: idsMax, sizeCalculation: () => 1 });

  /** Returns whether the id is new. */
  add(id: string): boolean {
    const isNew = !this.#ids.has(id);
    this.#ids.set(id, true);
    return isNew;
  }
}
