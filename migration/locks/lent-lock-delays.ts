import type { Command, CommandOutcome } from '../../src/state/command.ts';
import { lockDelayMsMax } from '../../src/state/kv/lock-delays.ts';
import { topic } from '../../src/state/topics.ts';
import { readZones } from '../../src/state/zones/zones.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { delayRefusal, wantedLocks } from './lock-refusal.ts';

/**
 * All lock-delays of a grant that is older than this have ended, even if clocks differ by minutes. So a restart does not apply
 * them again.
 */
export const grantAgeMsMax = 10 * lockDelayMsMax;

/**
 * The lock-delays that were running when their keys were rolled back to Consul. Consul does not know them, so every gateway
 * refuses these locks itself. The time counts from when the grant arrives at this gateway, or from the start of this process.
 */
export class LentLockDelays {
  readonly #gateway: GatewayPort;
  /** By key: the term of the grant, and the end on the monotonic clock. */
  readonly #delays = new Map<string, { readonly term: number; readonly endMs: number }>();
  #lastEndMs = 0;
  #stop: (() => void) | undefined;

  constructor(gateway: GatewayPort) {
    this.#gateway = gateway;
  }

  start(): void {
    this.#stop = this.#gateway.onCommit((touched) => {
      if (touched.has(topic.zones)) this.#look();
    });
    this.#look();
  }

  stop(): void {
    this.#stop?.();
  }

  get isAnyRunning(): boolean {
    return this.#delays.size > 0 && this.#gateway.clock.monoMs() < this.#lastEndMs;
  }

  /** Consul's response to a command that takes a lock during its delay; undefined for all others. */
  refusal(command: Command): CommandOutcome | undefined {
    const runs = (key: string): boolean => this.#gateway.clock.monoMs() < (this.#delays.get(key)?.endMs ?? 0);
    return delayRefusal(
      command,
      wantedLocks(command).filter(({ key }) => runs(key)),
    );
  }

  #look(): void {
    const { view, clock } = this.#gateway;
    for (const { lent, term, atMs = 0, lockDelays = [] } of readZones(view)) {
      if (lent !== true || clock.fleetMs() - atMs > grantAgeMsMax) continue;
      for (const { key, leftMs } of lockDelays) {
        if (this.#delays.get(key)?.term === term) continue;
        const endMs = clock.monoMs() + Math.min(leftMs, lockDelayMsMax);
        this.#delays.set(key, { term, endMs });
        this.#lastEndMs = Math.max(this.#lastEndMs, endMs);
      }
    }
  }
}
