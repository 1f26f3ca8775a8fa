import { createHmac } from 'node:crypto';
import { err, ok, type Result } from '../../kernel/result.ts';
import { decodeKey } from './keyring-base64.ts';

/** One key of a keyring. Keys are compared by identity. */
export interface RingKey {
  readonly base64: string;
  readonly bytes: Buffer;
  /** Sent with each envelope, to find the key. Neither secret nor unique; never 0, which stands for plaintext. */
  readonly id: number;
  readonly cipher: 'aes-128-gcm' | 'aes-192-gcm' | 'aes-256-gcm';
}

export interface KeyringOptions {
  /** At least one, in base64, the primary one first. */
  readonly keys: readonly string[];
  /** False: unencrypted messages are accepted too, while encryption is being rolled out (as in Consul). */
  readonly verifyIncoming?: boolean;
  /** False: messages are not encrypted yet (as in Consul). */
  readonly verifyOutgoing?: boolean;
  /** Stores the keys, the primary one first, before a change takes effect. When it throws, the change is refused. */
  readonly persist?: (keys: readonly string[]) => void;
}

/** Keys in a keyring at most: more than any rotation needs. */
export const keysMax = 32;

/** How an operation on the keyring ended. The error is Consul's text. */
export type KeyringOutcome = Result<undefined, string>;

const done = ok(undefined);

/**
 * The keys of a pool. The primary one seals messages, and any of them opens them. So keys are rotated without downtime
 * by installing the new one on all gateways, then using it on all, then removing the old one. Texts are those of Consul
 * 1.8.7.
 */
export class Keyring {
  readonly verifyIncoming: boolean;
  readonly verifyOutgoing: boolean;
  readonly #persist: (keys: readonly string[]) => void;
  #keys: readonly RingKey[];

  /** @throws RangeError when there is no key, or an invalid one */
  constructor({
    keys,
    verifyIncoming = true,
    verifyOutgoing = true,
    persist = () => undefined,
  }: KeyringOptions) {
    this.verifyIncoming = verifyIncoming;
    this.verifyOutgoing = verifyOutgoing;
    this.#persist = persist;
    if (keys.length === 0) throw new RangeError('no keys present in keyring');
    if (keys.length > keysMax) throw new RangeError(`more than ${keysMax} keys in keyring`);
    this.#keys = [...new Map(keys.map((key) => mustParse(key)).map((key) => [key.base64, key])).values()];
  }

  /** The key that seals messages. */
  get primary(): RingKey {
    return this.#keys[0] as RingKey;
  }

  /** The keys with this id: nearly always one. */
  candidates(id: number): readonly RingKey[] {
    const [only] = this.#keys;
    if (this.#keys.length === 1 && only?.id === id) return this.#keys;
    return this.#keys.filter((key) => key.id === id);
  }

  holds(key: RingKey): boolean {
    return this.#keys.includes(key);
  }

  /** Whether a key is installed, in any spelling of its base64. */
  has(base64: string): boolean {
    const parsed = parseKey(base64);
    return parsed.ok && this.#find(parsed.value) !== undefined;
  }

  /** The keys in base64, the primary one first. */
  list(): readonly string[] {
    return this.#keys.map((key) => key.base64);
  }

  /** Adds a key. Does nothing when it is installed already. */
  install(base64: string): KeyringOutcome {
    const parsed = parseKey(base64);
    if (!parsed.ok) return parsed;
    if (this.#find(parsed.value) !== undefined) return done;
    if (this.#keys.length >= keysMax)
      return err(`the keyring is full: it holds ${keysMax} keys, remove old ones`);
    return this.#change([...this.#keys, parsed.value]);
  }

  /** Makes an installed key the primary one. */
  use(base64: string): KeyringOutcome {
    const parsed = parseKey(base64);
    if (!parsed.ok) return parsed;
    const existing = this.#find(parsed.value);
    if (existing === undefined) return err('Requested key is not in the keyring');
    if (existing === this.primary) return done;
    return this.#change([existing, ...this.#keys.filter((key) => key !== existing)]);
  }

  /** Removes a key. As in Consul, it is no error when it is not there. */
  remove(base64: string): KeyringOutcome {
    const parsed = parseKey(base64);
    if (!parsed.ok) return parsed;
    const existing = this.#find(parsed.value);
    if (existing === undefined) return done;
    if (existing === this.primary) return err('Removing the primary key is not allowed');
    return this.#change(this.#keys.filter((key) => key !== existing));
  }

  #find(wanted: RingKey): RingKey | undefined {
    return this.#keys.find((key) => key.base64 === wanted.base64);
  }

  #change(keys: readonly RingKey[]): KeyringOutcome {
    try {
      this.#persist(keys.map((key) => key.base64));
    } catch (error) {
      return err((error as Error).message);
    }
    this.#keys = keys;
    return done;
  }
}

function parseKey(base64: string): Result<RingKey, string> {
  const decoded = decodeKey(base64);
  if (!decoded.ok) return decoded;
  const bytes = decoded.value;
  const bits = bytes.length * 8;
  if (bits !== 128 && bits !== 192 && bits !== 256) return err('key size must be 16, 24 or 32 bytes');
  const fingerprint = createHmac('sha256', bytes).update('grapevine gossip: key id').digest();
  const id = (fingerprint[0] as number) || 1;
  return ok({ base64: bytes.toString('base64'), bytes, id, cipher: `aes-${bits}-gcm` });
}

function mustParse(base64: string): RingKey {
  const parsed = parseKey(base64);
  if (!parsed.ok) throw new RangeError(parsed.error);
  return parsed.value;
}
