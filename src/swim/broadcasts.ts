import { updateBytes, type MemberUpdate } from './messages.ts';

/** With this many updates in the queue, comparing memberships costs less than spreading each update to the end. */
export const manyUpdates = 64;

interface Broadcast {
  readonly update: MemberUpdate;
  readonly bytes: number;
  sent: number;
  /** Called once the update was sent often enough. */
  readonly done: (() => void) | null;
  dropped: boolean;
}

/**
 * Updates that wait to be spread, one for each member: a newer one replaces an older. They are taken in the order of
 * memberlist's TransmitLimitedQueue, least often sent first, then newest first, until each was sent as often as the
 * size of the pool demands.
 */
export class Broadcasts {
  readonly #max: number;
  readonly #byId = new Map<string, Broadcast>();
  /** By how often they were sent; oldest first in each. Dropped ones stay until they come up. */
  readonly #tiers: Broadcast[][] = [];
  /** Updates dropped because the queue was full. */
  overflowed = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get size(): number {
    return this.#byId.size;
  }

  add(update: MemberUpdate, done: (() => void) | null = null): void {
    this.remove(update.id);
    const item: Broadcast = { update, bytes: updateBytes(update), sent: 0, done, dropped: false };
    this.#byId.set(update.id, item);
    this.#tier(0).push(item);
    if (this.#byId.size > this.#max) this.#overflow();
  }

  remove(id: string): void {
    const known = this.#byId.get(id);
    if (known === undefined) return;
    known.dropped = true;
    this.#byId.delete(id);
  }

  /**
   * Another member spreads the same update. While the queue is long this counts as sending it once, which halves the
   * traffic for updates that nearly all have (feedback, in Demers et al., 1987); members that are missed learn of it
   * when they compare. In a short queue it does not count.
   */
  countOthers({ id, incarnation, state }: MemberUpdate, limit: number): void {
    if (this.#byId.size < manyUpdates) return;
    const item = this.#byId.get(id);
    if (item?.update.incarnation !== incarnation || item.update.state !== state || item.done !== null) return;
    // It stays in its tier; `take` moves it when its turn comes.
    item.sent += 1;
    if (item.sent >= limit) this.remove(id);
  }

  /** A random other member holds the same membership: updates that were sent at least once have reached nearly all. */
  dropSent(): void {
    for (const { update, sent, done } of [...this.#byId.values()])
      if (sent > 0 && done === null) this.remove(update.id);
  }

  /**
   * Adds updates of up to `bytesMax` in all to `into`, and counts each as sent once more; after `limit` times it leaves
   * the queue. An update larger than `bytesMax` is taken alone: its message then has to travel by stream.
   */
  take(bytesMax: number, limit: number, into: MemberUpdate[] = []): MemberUpdate[] {
    if (this.#byId.size === 0) return into;
    let bytesLeft = bytesMax;
    // Updates that do not fit are skipped for smaller ones behind them, but not all of a long queue.
    let passedOver = 0;
    const taken: Broadcast[] = [];
    for (const tier of this.#tiers) {
      const kept: Broadcast[] = [];
      while (bytesLeft > 0 && passedOver < 32) {
        const item = tier.pop();
        if (item === undefined) break;
        if (item.dropped) continue;
        const fits = item.bytes <= bytesLeft || (into.length === 0 && bytesLeft === bytesMax);
        if (fits) {
          bytesLeft -= item.bytes;
          into.push(item.update);
          taken.push(item);
        } else {
          passedOver += 1;
          kept.push(item);
        }
      }
      tier.push(...kept.toReversed());
    }
    for (const item of taken) this.#count(item, limit);
    return into;
  }

  #count(item: Broadcast, limit: number): void {
    item.sent += 1;
    if (item.sent < limit) {
      this.#tier(item.sent).push(item);
      return;
    }
    this.#byId.delete(item.update.id);
    item.done?.();
  }

  #tier(sent: number): Broadcast[] {
    while (this.#tiers.length <= sent) this.#tiers.push([]);
    return this.#tiers[sent] as Broadcast[];
  }

  #overflow(): void {
    for (const tier of this.#tiers.toReversed()) {
      const at = tier.findIndex((item) => !item.dropped);
      if (at < 0) {
        tier.length = 0;
        continue;
      }
      const [oldest] = tier.splice(0, at + 1).slice(-1);
      if (oldest !== undefined) this.remove(oldest.update.id);
      this.overflowed += 1;
      return;
    }
  }
}
