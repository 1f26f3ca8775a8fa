import { createHash, createHmac } from 'node:crypto';
import type { ShownKey } from '../evidence/snapshot.ts';

/**
 * Reports are shared with people who may not read the data. So they show keys and values as an HMAC, unless an operator asks for
 * clear text. A key has the same HMAC in two reports only if both were made with the same secret.
 */
export class Redactor {
  readonly mode: 'redacted' | 'revealed';
  /** The name of the secret, never the secret: `per-run`, `per-fleet`, or a file's name. */
  readonly secretName: string;
  #secret: Uint8Array;

  constructor(mode: 'redacted' | 'revealed', secretName: string, secret: Uint8Array) {
    this.mode = mode;
    this.secretName = secretName;
    this.#secret = secret;
  }

  get secret(): Uint8Array {
    return this.#secret;
  }

  set secret(secret: Uint8Array) {
    this.#secret = secret;
  }

  /** Equal for equal secrets, and of no use for guessing one. */
  get secretId(): string {
    return createHash('sha256').update('evidence secret\n').update(this.#secret).digest('hex').slice(0, 16);
  }

  /** 32 hex digits. */
  hmac(text: string): string {
    return createHmac('sha256', this.#secret).update(text).digest('hex').slice(0, 32);
  }

  /** The HMAC by which a key is counted and shown. `kind`: keys and catalog entries of one name differ by it. */
  keyHmac(kind: string, key: string): string {
    return this.hmac(`${kind}\n${key}`);
  }

  key(kind: string, key: string, prefix: string): ShownKey {
    const shown = { prefix, hmac: this.keyHmac(kind, key) };
    return this.mode === 'revealed' ? { ...shown, key } : shown;
  }
}

/** The first segment of a key with its slash; empty for a key without one. */
export function firstSegment(key: string): string {
  return key.slice(0, key.indexOf('/') + 1);
}
