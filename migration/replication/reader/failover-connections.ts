import type { AddressHealth } from '../../consul/http/address-health.ts';
import {
  ConnectionError,
  type Connection,
  type Requester,
  type WireAnswer,
  type WireRequest,
} from '../../consul/http/connection.ts';

/** The connections to one address. Blocking queries have their own, so that short reads never wait behind them. */
export interface AddressConnections {
  readonly waiting: Connection;
  readonly short: Connection;
}

/**
 * The addresses of one source as one requester: the address that answers is used. A request to an address that stops
 * answering rejects as `unreachable`; the next request goes to another address.
 */
export class FailoverConnections implements Requester {
  readonly #addresses: readonly AddressConnections[];
  readonly #health: AddressHealth;

  /** `health` knows the addresses in the same order. */
  constructor(addresses: readonly AddressConnections[], health: AddressHealth) {
    this.#addresses = addresses;
    this.#health = health;
  }

  get address(): string {
    return this.#address(this.#health.current).short.address;
  }

  close(): void {
    for (const { waiting, short } of this.#addresses) {
      waiting.close();
      short.close();
    }
  }

  async request(request: WireRequest): Promise<WireAnswer> {
    const at = this.#health.current;
    const { waiting, short } = this.#address(at);
    const blocks = request.blocksMs !== undefined;
    const watched = this.#health.watch(at, blocks);
    const signals = [request.signal, watched.signal].filter((signal) => signal !== undefined);
    const ends = signals.length === 0 ? {} : { signal: AbortSignal.any(signals) };
    try {
      const answer = await (blocks ? waiting : short).request({ ...request, ...ends });
      this.#health.heard(at);
      return answer;
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      if (error.kind === 'unreachable') this.#health.failed(at);
      const isLeft =
        error.kind === 'aborted' && watched.signal?.aborted === true && request.signal?.aborted !== true;
      if (!isLeft) throw error;
      throw new ConnectionError('unreachable', `${short.address}: does not respond: trying another address`);
    } finally {
      watched.end();
    }
  }

  #address(at: number): AddressConnections {
    const address = this.#addresses[at];
    if (address === undefined) throw new ConnectionError('bad-address', 'migration.source has no address');
    return address;
  }
}
