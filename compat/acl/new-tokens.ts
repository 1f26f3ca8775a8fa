import { FairQueue } from '../../src/kernel/fair-queue.ts';
import type { Resolution } from './access-control.ts';

/** Look-ups at once. More would wait inside a busy Consul, where a renewal cannot overtake them. */
const runningMax = 16;
const waitMsMax = 30_000;

const tooMany: Resolution = { kind: 'unavailable', message: 'too many new tokens wait for their look-up' };

interface Waiting {
  readonly secret: string;
  readonly host: string;
  readonly result: PromiseWithResolvers<Resolution>;
  readonly left: AbortController;
}

/**
 * The queue of tokens that were never looked up. It is fair among hosts. All requests with one token wait for one promise, so they go on in
 * the order in which they came.
 */
export class NewTokens {
  readonly #lookUp: (secret: string) => Promise<Resolution>;
  readonly #sleep: (ms: number, signal: AbortSignal) => Promise<void>;
  readonly #queue = new FairQueue<Waiting>();
  /** Until their look-ups have ended. */
  readonly #bySecret = new Map<string, Waiting>();
  #running = 0;

  constructor(
    lookUp: (secret: string) => Promise<Resolution>,
    sleep: (ms: number, signal: AbortSignal) => Promise<void>,
  ) {
    this.#lookUp = lookUp;
    this.#sleep = sleep;
  }

  has(secret: string): boolean {
    return this.#bySecret.has(secret);
  }

  /** `host`: undefined if the look-up must begin now. */
  resolve(secret: string, host: string | undefined): Promise<Resolution> {
    const waiting = this.#bySecret.get(secret) ?? this.#add(secret, host ?? '');
    if (host === undefined || this.#running < runningMax) this.#begin(waiting);
    return waiting.result.promise;
  }

  #add(secret: string, host: string): Waiting {
    const waiting = {
      secret,
      host,
      result: Promise.withResolvers<Resolution>(),
      left: new AbortController(),
    };
    this.#bySecret.set(secret, waiting);
    this.#queue.add(host, waiting);
    if (this.#running >= runningMax)
      void this.#sleep(waitMsMax, waiting.left.signal).then(
        () => this.#leave(waiting) && this.#end(waiting, tooMany),
      );
    return waiting;
  }

  /** False: it has left the queue already. */
  #leave(waiting: Waiting): boolean {
    if (waiting.left.signal.aborted) return false;
    waiting.left.abort('it waits no more');
    this.#queue.delete(waiting.host, waiting);
    return true;
  }

  #begin(waiting: Waiting): void {
    if (!this.#leave(waiting)) return;
    this.#running += 1;
    void this.#lookUp(waiting.secret).then((resolution) => {
      this.#running -= 1;
      this.#end(waiting, resolution);
      const following = this.#running < runningMax ? this.#queue.take() : undefined;
      if (following !== undefined) this.#begin(following);
    });
  }

  #end({ secret, result }: Waiting, resolution: Resolution): void {
    this.#bySecret.delete(secret);
    result.resolve(resolution);
  }
}
