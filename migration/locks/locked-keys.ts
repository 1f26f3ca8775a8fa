import { Kind } from '../../src/state/kinds.ts';
import { keyOfTopic } from '../../src/state/topics.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';

/** The keys whose lock a session holds, as this replica has them. There are few: all are kept in memory. */
export class LockedKeys {
  readonly #gateway: GatewayPort;
  readonly #keys = new Set<string>();
  #stop: (() => void) | undefined;

  constructor(gateway: GatewayPort) {
    this.#gateway = gateway;
  }

  start(): void {
    this.#stop = this.#gateway.onCommit((touched) => {
      for (const name of touched) {
        const key = keyOfTopic(name);
        if (key !== undefined) this.#look(key);
      }
    });
    const locked = this.#gateway.view.indexedKeys(Kind.kv, { ix: '', key: '' }, Number.MAX_SAFE_INTEGER);
    for (const { key } of locked) this.#keys.add(key);
  }

  stop(): void {
    this.#stop?.();
    this.#keys.clear();
  }

  has(key: string): boolean {
    return this.#keys.has(key);
  }

  below(prefix: string): boolean {
    for (const key of this.#keys) if (key.startsWith(prefix)) return true;
    return false;
  }

  #look(key: string): void {
    const row = this.#gateway.view.get(Kind.kv, key);
    if (row !== undefined && row.value !== null && row.ix !== null) this.#keys.add(key);
    else this.#keys.delete(key);
  }
}
