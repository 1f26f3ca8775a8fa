import { isPathSafe, keyOddities } from '../rules/key-rules.ts';

const refusal = /invalid key name/i;
/** The error text of Consul 1.21.5, which accepts few characters. Later versions refuse a space at either end, and little else. */
const strictRefusal = /keys should respect/;

/** Names that were refused for a reason that is not known here. */
const othersMax = 10_000;

/**
 * Which keys and prefixes the URLs of one Consul can name. That depends on its version, and operators may switch the check off. So
 * it is learned from what Consul refuses.
 */
export class UrlNames {
  #refusesSpaces = false;
  #refusesMost = false;
  readonly #others = new Set<string>();

  /** Whether a URL can name the key or prefix, as far as is known. */
  takes(name: string): boolean {
    if (name === '') return true;
    if (!isPathSafe(name) || this.#others.has(name)) return false;
    if (!this.#refusesMost && !this.#refusesSpaces) return true;
    return !keyOddities(name).some(
      (oddity) => oddity === 'outer-space' || (this.#refusesMost && oddity === 'refused-by-1.21.5'),
    );
  }

  /** Whether a response refuses the name that was asked for. Such names are not taken from then on. */
  isRefusal(name: string, status: number, text: string): boolean {
    if (!isNameRefusal(status, text)) return false;
    if (strictRefusal.test(text)) this.#refusesMost = true;
    else if (name !== name.trim()) this.#refusesSpaces = true;
    if (this.takes(name) && this.#others.size < othersMax) this.#others.add(name);
    return true;
  }

  /** The longest prefix of a key that a URL can name. */
  longestPrefix(key: string): string {
    let end = key.length;
    while (end > 0 && !this.takes(key.slice(0, end))) end -= 1;
    return key.slice(0, end);
  }
}

/** Whether Consul refuses a request for the name of a key in it. */
export function isNameRefusal(status: number, text: string): boolean {
  return (status === 400 || status === 500) && refusal.test(text);
}
