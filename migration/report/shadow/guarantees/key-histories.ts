import { LRUCache } from 'lru-cache';
import { operationsMax, type KeyOperation } from '../../evidence/linearizability.ts';

/** The value is an estimate. */
const keysMax = 512;
const ageMsMax = 60_000;

export interface KeyHistory {
  readonly key: string;
  readonly operations: readonly KeyOperation[];
}

/**
 * Records all operations of clients on some keys. A history is handed over, and the key's next one begins, when it is a
 * minute old or as long as can be checked.
 */
export class KeyHistories {
  readonly #onComplete: (history: KeyHistory) => void;
  readonly #keys = new LRUCache<string, { sinceMs: number; operations: KeyOperation[] }>({ max: keysMax });

  constructor(onComplete: (history: KeyHistory) => void) {
    this.#onComplete = onComplete;
  }

  add(key: string, operation: KeyOperation, nowMs: number): void {
    const known = this.#keys.get(key) ?? { sinceMs: nowMs, operations: [] };
    known.operations.push(operation);
    if (known.operations.length < operationsMax) this.#keys.set(key, known);
    else this.#complete(key, known.operations);
  }

  /** Hands over what is old enough. Called a few times a second. */
  tick(nowMs: number): void {
    for (const [key, { sinceMs, operations }] of [...this.#keys.entries()]) {
      if (nowMs - sinceMs >= ageMsMax) this.#complete(key, operations);
    }
  }

  /** See `SessionGuarantees.clear`. */
  clear(): void {
    this.#keys.clear();
  }

  #complete(key: string, operations: readonly KeyOperation[]): void {
    this.#keys.delete(key);
    if (operations.length > 1) this.#onComplete({ key, operations });
  }
}
