import { FairQueue } from '../../../src/kernel/fair-queue.ts';
import type { Release } from '../../../src/kernel/slots.ts';
import { requestClasses, type RequestClass, type QueueKey } from './request-classes.ts';

/** For one client in one class. So a flood gets only its own requests refused. */
const waitingMax = 4096;

interface Waiter extends QueueKey {
  readonly end: (release: Release | undefined) => void;
}

class ClassState {
  taken = 0;
  readonly takenBy = new Map<string, number>();
  readonly waiting = new FairQueue<Waiter>();
}

/**
 * Shares the connections for clients' requests. Up to half of them are reserved, in equal parts for all classes of requests, so a
 * class is never stopped by the others. The rest are common, and each goes to the waiting class that has the fewest.
 *
 * A list, or a request in the classes `long` and `remote`, may keep its slot for a long time. A client or datacenter gets no further
 * such slot once it has as many as are free, so it leaves about half for the next one.
 */
export class ConnectionSlots {
  readonly #size: (wanted: number) => number;
  readonly #classes = Object.fromEntries(
    requestClasses.map((requestClass) => [requestClass, new ClassState()]),
  ) as Record<RequestClass, ClassState>;
  readonly #listsMax: number;
  readonly #lists = { leader: 0, server: 0, monitor: 0 };
  #taken = 0;
  #waiting = 0;

  /** `size`: the number of slots while this many requests need one. It may change at any time. Each kind of list has at most `listsMax`. */
  constructor(size: (wanted: number) => number, listsMax: number) {
    this.#listsMax = listsMax;
    this.#size = size;
  }

  get taken(): number {
    return this.#taken;
  }

  get waiting(): number {
    return this.#waiting;
  }

  /** Undefined: the client has too many requests waiting, `waitMs` is over, or the signal has aborted. */
  take(queueKey: QueueKey, signal: AbortSignal, waitMs: number): Release | Promise<Release | undefined> {
    if (this.#waiting === 0 && this.#mayTake(queueKey, this.#free(queueKey.requestClass)))
      return this.#grant(queueKey);
    const { waiting } = this.#classes[queueKey.requestClass];
    if (signal.aborted || waiting.sizeOf(queueKey.client) >= waitingMax) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const end: Waiter['end'] = (release) => {
        clearTimeout(timer);
        signal.removeEventListener('abort', giveUp);
        waiting.delete(queueKey.client, waiter);
        this.#waiting -= 1;
        resolve(release);
      };
      const giveUp = (): void => end(undefined);
      const waiter = { ...queueKey, end };
      const timer = setTimeout(giveUp, waitMs);
      signal.addEventListener('abort', giveUp);
      waiting.add(queueKey.client, waiter);
      this.#waiting += 1;
      this.#serve();
    });
  }

  /** How many more slots a class can get now. */
  #free(requestClass: RequestClass): number {
    const size = this.#size(this.#taken + this.#waiting);
    const half = Math.floor(size / 2);
    let [common, own] = [size, 0];
    for (const [rank, each] of requestClasses.entries()) {
      // What cannot be divided evenly goes to the most urgent classes.
      const reserved = Math.floor(half / requestClasses.length) + Number(rank < half % requestClasses.length);
      const { taken } = this.#classes[each];
      common -= Math.max(reserved, taken);
      if (each === requestClass) own = reserved - taken;
    }
    return Math.max(0, common) + Math.max(0, own);
  }

  #mayTake({ requestClass, client, list }: QueueKey, free: number): boolean {
    const isSlow = requestClass === 'long' || requestClass === 'remote' || list !== undefined;
    const room = list === undefined ? free : Math.min(free, this.#listsMax - this.#lists[list]);
    return room > (isSlow ? (this.#classes[requestClass].takenBy.get(client) ?? 0) : 0);
  }

  #serve(): void {
    for (let next = this.#next(); next !== undefined; next = this.#next()) next.end(this.#grant(next));
  }

  #next(): Waiter | undefined {
    if (this.#waiting === 0) return undefined;
    const wanting = requestClasses.filter((requestClass) => this.#classes[requestClass].waiting.size > 0);
    for (const requestClass of wanting.toSorted((a, b) => this.#classes[a].taken - this.#classes[b].taken)) {
      const free = this.#free(requestClass);
      const waiter =
        free > 0 ? this.#classes[requestClass].waiting.take((each) => this.#mayTake(each, free)) : undefined;
      if (waiter !== undefined) return waiter;
    }
    return undefined;
  }

  #grant(queueKey: QueueKey): Release {
    this.#count(queueKey, 1);
    let isReleased = false;
    return () => {
      if (isReleased) return;
      isReleased = true;
      this.#count(queueKey, -1);
      this.#serve();
    };
  }

  #count({ requestClass, client, list }: QueueKey, by: number): void {
    if (list !== undefined) this.#lists[list] += by;
    const state = this.#classes[requestClass];
    const ofClient = (state.takenBy.get(client) ?? 0) + by;
    if (ofClient === 0) state.takenBy.delete(client);
    else state.takenBy.set(client, ofClient);
    state.taken += by;
    this.#taken += by;
  }
}
