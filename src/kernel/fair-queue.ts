/** A queue that serves its clients round-robin. So a client that has queued a thousand items delays another client by one item. */
export class FairQueue<T> {
  /** The client that is served next comes first. */
  readonly #clients = new Map<string, Set<T>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  sizeOf(client: string): number {
    return this.#clients.get(client)?.size ?? 0;
  }

  add(client: string, item: T): void {
    const items = this.#clients.get(client) ?? new Set();
    if (!items.has(item)) this.#size += 1;
    this.#clients.set(client, items.add(item));
  }

  delete(client: string, item: T): void {
    const items = this.#clients.get(client);
    if (items?.delete(item) === true) this.#size -= 1;
    if (items?.size === 0) this.#clients.delete(client);
  }

  /** Removes the oldest item of the next client. A client whose oldest item may not go yet keeps its place. */
  take(mayGo: (item: T) => boolean = () => true): T | undefined {
    for (const [client, items] of this.#clients) {
      const [item] = items;
      if (item === undefined || !mayGo(item)) continue;
      this.delete(client, item);
      if (this.#clients.delete(client)) this.#clients.set(client, items);
      return item;
    }
    return undefined;
  }
}
