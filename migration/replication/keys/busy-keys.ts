import { Task } from '../../../src/kernel/task.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { ReplicationDeps } from '../deps.ts';
import { orAborted } from '../errors.ts';
import type { KeyCopier } from './key-copier.ts';

/** The mean time between two samples. */
const everyMs = 300;
/** The keys of one sample. They fit into one request. */
const keysMax = 32;

/**
 * Samples the keys that the gateways overwrite faster than their resting leaves are read. A direct write to such a key lasts only
 * for a moment, and its program must still be found. The times are random, so that no rhythm of writes escapes them.
 */
export class BusyKeys {
  readonly task: Task;
  readonly #deps: ReplicationDeps;
  readonly #copier: KeyCopier;
  readonly #keys = new Set<string>();
  #isIdle = false;

  constructor(deps: ReplicationDeps, copier: KeyCopier) {
    this.#deps = deps;
    this.#copier = copier;
    this.task = new Task(deps.gateway.clock, {
      round: (signal) => this.#sample(signal),
      retryMs: deps.limits.doubtMs,
    });
  }

  /** To be called when a gateway has overwritten a version that was not compared with Consul yet. */
  overwritten(key: string): void {
    if (this.#keys.size < keysMax) this.#keys.add(key);
    if (this.#isIdle) this.task.wake();
  }

  async #sample(signal: AbortSignal): Promise<number> {
    const { gateway, limits, reader, paused } = this.#deps;
    this.#isIdle = this.#keys.size === 0;
    if (this.#isIdle) return Infinity;
    await gateway.clock.sleep(2 * everyMs * gateway.random(), signal);
    await orAborted(paused(), signal);
    const keys = [...this.#keys];
    this.#keys.clear();
    await this.#copier.recheck(keys, reader, signal);
    const bytes = keys.reduce((sum, key) => sum + (gateway.view.get(Kind.kv, key)?.value?.length ?? 0), 0);
    return (1000 * bytes) / limits.scanBytesPerSecond;
  }
}
