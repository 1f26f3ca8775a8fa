import { LRUCache } from 'lru-cache';
import type { Asker, ResponseCount } from '../../../compat/wire/response-counts.ts';
import { flat } from '../../../src/kernel/flat-text.ts';

/** Whether Consul refuses or filters this request in the same way. Undefined: that cannot be told now. Never rejects. */
export type AskConsul = (response: ResponseCount, asker: Asker) => Promise<boolean | undefined>;

const bytesMax = 1024 * 1024;
const openMax = 4;
/** A client that is refused all the time costs Consul one look in this time. */
const askEveryMs = 10_000;

/**
 * Finds out whether a client with a valid token of its own gets the same outcome from Consul that the ACLs gave its request at this
 * gateway.
 */
export class ConsulAnswers {
  readonly #ask: AskConsul;
  readonly #fleetMs: () => number;
  readonly #known = new LRUCache<string, { askedMs: number; isSame?: boolean | undefined }>({
    maxSize: bytesMax,
  });
  #open = 0;

  constructor(ask: AskConsul, fleetMs: () => number) {
    this.#ask = ask;
    this.#fleetMs = fleetMs;
  }

  /** `name` identifies the token and its outcome. */
  check(name: string, response: ResponseCount, asker: Asker): void {
    const { token = '', caller } = asker;
    // A client that has lost its token is anonymous, or has a secret that Consul does not know.
    if (token === '' || token === 'anonymous' || !caller?.accessorId || caller.refusal !== undefined) return;
    const known = this.#known.get(name) ?? { askedMs: -Infinity };
    if (known.isSame === false || this.#fleetMs() - known.askedMs < askEveryMs || this.#open >= openMax)
      return;
    known.askedMs = this.#fleetMs();
    this.#known.set(flat(name), known, { size: 200 });
    this.#open += 1;
    void this.#ask(response, asker).then((isSame) => {
      this.#open -= 1;
      return (known.isSame = isSame ?? known.isSame);
    });
  }

  /** False once Consul has responded otherwise. */
  of(name: string): boolean | undefined {
    return this.#known.get(name)?.isSame;
  }
}
