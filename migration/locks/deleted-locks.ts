import { lockDelayMsMax } from '../../src/state/kv/lock-delays.ts';

/** Longer than any lock-delay, so that the next holder has taken the lock by then. */
const keptMs = 2 * lockDelayMsMax;
/** Keys that are deleted within such a period leave Consul together. */
const periodMs = 5000;

/** The keys that clients have deleted and that the keeper still holds at Consul, with when each is deleted at Consul too. */
export class DeletedLocks {
  readonly #monoMs: () => number;
  /** In the order of their times. */
  readonly #endsMs = new Map<string, number>();

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  get nextMs(): number {
    return this.#endsMs.values().next().value ?? Infinity;
  }

  /** A key that is known already keeps its time. */
  add(key: string): void {
    const endMs = Math.ceil((this.#monoMs() + keptMs) / periodMs) * periodMs;
    if (!this.#endsMs.has(key)) this.#endsMs.set(key, endMs);
  }

  remove(key: string): void {
    this.#endsMs.delete(key);
  }

  /** Removes and returns the keys whose time is over. */
  takeExpired(): readonly string[] {
    const keys: string[] = [];
    for (const [key, endMs] of this.#endsMs) {
      if (endMs > this.#monoMs()) break;
      this.#endsMs.delete(key);
      keys.push(key);
    }
    return keys;
  }
}
