import { flat } from './flat-text.ts';

/** A map with a limit in bytes. The value that was used longest ago is dropped first. */
export class RecentValues<T> {
  readonly #entries = new Map<string, { readonly key: string; readonly value: T; readonly bytes: number }>();
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get(key: string): T | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#entries.delete(key);
    this.#entries.set(entry.key, entry);
    return entry.value;
  }

  /** `bytes`: the memory that the key and the value take. */
  set(key: string, value: T, bytes: number): void {
    this.delete(key);
    const entry = { key: flat(key), value, bytes };
    this.#entries.set(entry.key, entry);
    this.#bytes += bytes;
    for (const oldest of this.#entries.keys()) {
      if (this.#bytes <= this.#bytesMax) return;
      this.delete(oldest);
    }
  }

  delete(key: string): void {
    this.#bytes -= this.#entries.get(key)?.bytes ?? 0;
    this.#entries.delete(key);
  }
}
