import { backoffMs } from '../../../src/kernel/backoff.ts';

/** Pauses between attempts to tell Consul of one entry. The value is an estimate. */
const pace = { firstMs: 2000, ceilingMs: 60_000 };

/** Refused entries that `status` names. */
const shown = 3;
const listed = 100;

interface Refusal {
  /** The entry, for people. */
  readonly what: string;
  /** What Consul was told. */
  readonly text: string;
  readonly isRemoval: boolean;
  readonly why: string;
  readonly attempts: number;
  readonly againMs: number;
}

/** Entries of the catalog that Consul refused, by their names. Each is tried again after a pause that grows. */
export class Refusals {
  readonly #all = new Map<string, Refusal>();
  readonly #monoMs: () => number;

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  /** Whether Consul refused this text a short while ago. */
  holdsBack(name: string, text: string): boolean {
    const refusal = this.#all.get(name);
    return refusal !== undefined && refusal.text === text && this.#monoMs() < refusal.againMs;
  }

  /** Returns whether the reason is new. */
  add(name: string, refused: Omit<Refusal, 'attempts' | 'againMs'>): boolean {
    const { text, why } = refused;
    const before = this.#all.get(name);
    const attempts = before?.text === text ? before.attempts + 1 : 0;
    this.#all.set(name, {
      ...refused,
      attempts,
      againMs: this.#monoMs() + backoffMs(attempts, pace),
    });
    return before?.why !== why;
  }

  /** To be called when Consul has accepted the entry, or the entry is no longer wanted. Returns whether Consul had refused it. */
  delete(name: string): boolean {
    return this.#all.delete(name);
  }

  /** Forgets the entries that are not in `names`. */
  keepOnly(names: ReadonlySet<string>): void {
    for (const name of this.#all.keys()) if (!names.has(name)) this.#all.delete(name);
  }

  /** Lets the next round try all of them. */
  tryAgain(): void {
    for (const [name, refusal] of this.#all) this.#all.set(name, { ...refusal, againMs: -Infinity });
  }

  /** How long until the next one is tried again. Infinity: there is none. */
  get dueInMs(): number {
    const dueMs = Math.min(Infinity, ...[...this.#all.values()].map(({ againMs }) => againMs));
    return Math.max(0, dueMs - this.#monoMs());
  }

  /** Whether Consul still has something that was removed at the gateways. */
  get hasRemovals(): boolean {
    return [...this.#all.values()].some(({ isRemoval }) => isRemoval);
  }

  get size(): number {
    return this.#all.size;
  }

  /** One sentence for people. Undefined: Consul refuses nothing. */
  get problem(): string | undefined {
    if (this.#all.size === 0) return undefined;
    const some = [...this.#all.values()].slice(0, shown).map(({ what, why }) => `${what}: ${why}`);
    const rest = this.#all.size > shown ? `; and ${this.#all.size - shown} more` : '';
    const count = this.#all.size === 1 ? 'a registration' : `${this.#all.size} registrations`;
    return `Consul refuses ${count}: ${some.join('; ')}${rest}`;
  }

  get list(): readonly { readonly what: string; readonly why: string }[] {
    return [...this.#all.values()].slice(0, listed).map(({ what, why }) => ({ what, why }));
  }
}
