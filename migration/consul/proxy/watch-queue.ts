import { FairQueue } from '../../../src/kernel/fair-queue.ts';
import type { Turn } from './request-classes.ts';

/** Monitors of locks go first while they have less than this share of the places. */
const monitorShare = 1 / 2;

/**
 * The watches that wait for a place at Consul. Monitors of locks go first, and otherwise clients take turns. A query for a silent
 * datacenter overstays its turn, so each other datacenter leaves as many places to the rest as it has.
 */
export class WatchQueue<Watch extends { readonly turn: Turn }> {
  readonly #monitors = new FairQueue<Watch>();
  readonly #others = new FairQueue<Watch>();
  readonly #running = { monitor: 0, abroad: 0 };
  readonly #runningByDatacenter = new Map<string, number>();

  get size(): number {
    return this.#monitors.size + this.#others.size;
  }

  /** The running queries for other datacenters. */
  get abroad(): number {
    return this.#running.abroad;
  }

  add(watch: Watch): void {
    this.#queueOf(watch).add(watch.turn.client, watch);
  }

  delete(watch: Watch): void {
    this.#queueOf(watch).delete(watch.turn.client, watch);
  }

  /** Removes the watch that gets a free one of so many places. Undefined: none may have it. */
  take(places: number): Watch | undefined {
    const mayGo = ({ turn }: Watch): boolean =>
      turn.requestClass !== 'abroad' ||
      Math.max(1, this.#runningByDatacenter.get(turn.client) ?? 0) < places - this.#running.abroad;
    const first = this.#running.monitor < monitorShare * places ? this.#monitors.take() : undefined;
    return first ?? this.#others.take(mayGo) ?? this.#monitors.take();
  }

  /** Whether the watch keeps its place while others take turns. */
  keepsPlace({ turn }: Watch, places: number): boolean {
    return (
      turn.requestClass === 'monitor' && this.#running.monitor + this.#monitors.size <= monitorShare * places
    );
  }

  /** To be called with 1 when a query of the watch begins, and with -1 when it ends. */
  count({ turn: { requestClass, client } }: Watch, by: 1 | -1): void {
    if (requestClass === 'monitor' || requestClass === 'abroad') this.#running[requestClass] += by;
    if (requestClass !== 'abroad') return;
    const running = (this.#runningByDatacenter.get(client) ?? 0) + by;
    if (running === 0) this.#runningByDatacenter.delete(client);
    else this.#runningByDatacenter.set(client, running);
  }

  #queueOf({ turn }: Watch): FairQueue<Watch> {
    return turn.requestClass === 'monitor' ? this.#monitors : this.#others;
  }
}
