import { heldLocks } from '../../compat/incident/clients/places.ts';
import type { Steps } from '../../src/kernel/steps.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { Kind } from '../../src/state/kinds.ts';
import { keyOfTopic } from '../../src/state/topics.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';

/**
 * The keys whose lock a session holds, as this replica has them. All are kept in memory. Reading them at the start may pause, and
 * meanwhile every key counts as locked.
 */
export class LockedKeys {
  readonly #gateway: GatewayPort;
  readonly #keys = new Set<string>();
  #stop: (() => void) | undefined;
  #isLoading = false;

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
    void scheduler.run('reading the locked keys', this.#load());
  }

  stop(): void {
    this.#stop?.();
    this.#stop = undefined;
    this.#keys.clear();
  }

  has(key: string): boolean {
    return this.#isLoading || this.#keys.has(key);
  }

  below(prefix: string): boolean {
    if (this.#isLoading) return true;
    for (const key of this.#keys) if (key.startsWith(prefix)) return true;
    return false;
  }

  *#load(): Steps<void> {
    this.#isLoading = true;
    for (const { key } of heldLocks(this.#gateway.view)) {
      this.#look(key);
      yield;
      if (this.#stop === undefined) return;
    }
    this.#isLoading = false;
  }

  #look(key: string): void {
    const row = this.#gateway.view.get(Kind.kv, key);
    if (row !== undefined && row.value !== null && row.ix !== null) this.#keys.add(key);
    else this.#keys.delete(key);
  }
}
