import { decode, encode } from '../../src/kernel/codec.ts';
import { Kind } from '../../src/state/kinds.ts';
import { SharedValue, type Exchange } from '../calls/shared-value.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';

interface Dated {
  /** Wall clock, milliseconds. */
  readonly atMs: number;
}

export interface NewestValueOptions<T extends Dated> {
  /** Key of the local register that stores the value. */
  readonly key: string;
  readonly call: Exchange<T>;
  /** Is called with each newer value, once that is stored. */
  readonly onNew?: (value: T) => void;
}

/** A shared value that survives restarts, and of which the newest wins. */
export class NewestValue<T extends Dated> {
  readonly #gateway: GatewayPort;
  readonly #options: NewestValueOptions<T>;
  readonly #shared: SharedValue<T>;

  constructor(gateway: GatewayPort, options: NewestValueOptions<T>) {
    this.#gateway = gateway;
    this.#options = options;
    this.#shared = new SharedValue(gateway, {
      call: options.call,
      read: () => this.last(),
      merge: (theirs) => this.#storeIfNewer(theirs),
    });
  }

  last(): T | undefined {
    const value = this.#gateway.view.get(Kind.sharedValue, this.#options.key)?.value;
    return value === null || value === undefined ? undefined : (decode(value) as T);
  }

  /** Returns the names of live gateways that could not be notified. */
  async set(value: T): Promise<readonly string[]> {
    await this.#storeIfNewer(value);
    return this.#shared.exchange();
  }

  start(): void {
    this.#shared.start();
  }

  stop(): void {
    this.#shared.stop();
  }

  async #storeIfNewer(value: T): Promise<void> {
    const { key, onNew } = this.#options;
    if (value.atMs <= (this.last()?.atMs ?? -Infinity)) return;
    const puts = [{ kind: Kind.sharedValue, key, value: encode(value) }];
    await this.#gateway.propose({ kind: 'local', puts, deletes: [], catalog: [] });
    onNew?.(value);
  }
}
