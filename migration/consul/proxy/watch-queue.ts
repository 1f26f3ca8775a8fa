import { FairQueue } from '../../../src/kernel/fair-queue.ts';
import type { QueueKey } from './request-classes.ts';

/** Monitors of locks go first while they have less than this share of the slots. */
const monitorShare = 1 / 2;

/**
 * The watches that wait for a slot at Consul. Monitors of locks go first, and otherwise the queue is fair among clients.
 *
 * A query for an unreachable datacenter keeps its slot beyond its time slice. So another datacenter gets a further slot only while
 * it has fewer than the slots that no other datacenter uses. Of 40 slots, one datacenter gets 20 at most, and a second one 10.
 */
export class WatchQueue<Watch extends { readonly queueKey: QueueKey }> {
  readonly #monitors = new FairQueue<Watch>();
  readonly #others = new FairQueue<Watch>();
  readonly #running = { monitor: 0, remote: 0 };
  readonly #runningByDatacenter = new Map<string, number>();

  get size(): number {
    return this.#monitors.size + this.#others.size;
  }

  /** The running queries for other datacenters. */
  get remote(): number {
    return this.#running.remote;
  }

  add(watch: Watch): void {
    this.#queueOf(watch).add(watch.queueKey.client, watch);
  }

  delete(watch: Watch): void {
    this.#queueOf(watch).delete(watch.queueKey.client, watch);
  }

  /** Removes the watch that gets a free slot, given the total number of `slots`. Undefined: none may have it. */
  take(slots: number): Watch | undefined {
    const mayGo = ({ queueKey }: Watch): boolean =>
      queueKey.requestClass !== 'remote' ||
      Math.max(1, this.#runningByDatacenter.get(queueKey.client) ?? 0) < slots - this.#running.remote;
    const first = this.#running.monitor < monitorShare * slots ? this.#monitors.take() : undefined;
    return first ?? this.#others.take(mayGo) ?? this.#monitors.take();
  }

  /** Whether the watch keeps its slot while others get only time slices. */
  keepsSlot({ queueKey }: Watch, slots: number): boolean {
    return (
      queueKey.requestClass === 'monitor' &&
      this.#running.monitor + this.#monitors.size <= monitorShare * slots
    );
  }

  /** To be called with 1 when a query of the watch begins, and with -1 when it ends. */
  count({ queueKey: { requestClass, client } }: Watch, by: 1 | -1): void {
    if (requestClass === 'monitor' || requestClass === 'remote') this.#running[requestClass] += by;
    if (requestClass !== 'remote') return;
    const running = (this.#runningByDatacenter.get(client) ?? 0) + by;
    if (running === 0) this.#runningByDatacenter.delete(client);
    else this.#runningByDatacenter.set(client, running);
  }

  #queueOf({ queueKey }: Watch): FairQueue<Watch> {
    return queueKey.requestClass === 'monitor' ? this.#monitors : this.#others;
  }
}
