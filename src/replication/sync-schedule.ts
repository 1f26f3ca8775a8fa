interface Planned {
  readonly dueMs: number;
  /** The member that brought the news into this region, where a hint named it. */
  readonly root: string | undefined;
}

const plannedMax = 16;

/** With which peers to sync next, and when. A few at most: one sync mostly fetches what the next would. */
export class SyncSchedule {
  readonly #byPeer = new Map<string, Planned>();

  get size(): number {
    return this.#byPeer.size;
  }

  get nextMs(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const { dueMs } of this.#byPeer.values()) next = Math.min(next, dueMs);
    return next;
  }

  /** If one peer is added with two times, the earlier counts. */
  add(peerId: string, dueMs: number, root: string | undefined): void {
    const existing = this.#byPeer.get(peerId);
    if (existing !== undefined ? existing.dueMs <= dueMs : this.#byPeer.size >= plannedMax) return;
    this.#byPeer.set(peerId, { dueMs, root: root ?? existing?.root });
  }

  /** Removes and returns the sync that has been due for longest; undefined when none is due. */
  takeDue(nowMs: number): { readonly peerId: string; readonly root: string | undefined } | undefined {
    let first: { readonly peerId: string; readonly planned: Planned } | undefined;
    for (const [peerId, planned] of this.#byPeer) {
      if (planned.dueMs <= nowMs && planned.dueMs < (first?.planned.dueMs ?? Number.POSITIVE_INFINITY)) {
        first = { peerId, planned };
      }
    }
    if (first === undefined) return undefined;
    this.#byPeer.delete(first.peerId);
    return { peerId: first.peerId, root: first.planned.root };
  }
}
