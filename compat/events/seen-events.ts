/** Several times as many as any agent lists. */
const idsMax = 2048;

/** The ids of the latest events. An event can arrive on several ways, and must run its handlers once. */
export class SeenEvents {
  readonly #ids = new Set<string>();

  /** Returns whether the id is new. */
  add(id: string): boolean {
    const isNew = !this.#ids.delete(id);
    this.#ids.add(id);
    const [oldest = ''] = this.#ids;
    if (this.#ids.size > idsMax) this.#ids.delete(oldest);
    return isNew;
  }
}
