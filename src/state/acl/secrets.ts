import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createSecretKey,
  hash,
  type KeyObject,
} from 'node:crypto';
import { Kind } from '../kinds.ts';
import type { ReadView } from '../store.ts';

// Every gateway holds the same registers, so secrets stand in them *sealed*: as their SHA-256 digest, by which any gateway
// recognises a client's token, and encrypted with a key that servers alone have. Earlier versions stored them as plain text.

/** Servers keep these in registers of the local kind `sealingKey`. */
export interface SealingKey {
  readonly id: string;
  readonly bytes: Uint8Array;
}

/** The digest, the id of the key, and the encrypted secret with its tag before it. */
const sealedForm = /^sealed:([\w-]{43}):([\w.-]+):([\w-]{22,})$/;
const authTagLength = 16;
/** A nonce may be constant where each secret has a key of its own: see `keyFor`. */
const nonce = new Uint8Array(12);

export function digestOf(secret: string): string {
  return hash('sha256', secret, 'base64url');
}

/** The digest of a secret as it is stored, sealed or not. */
export function digestOfStored(stored: string): string {
  return sealedForm.exec(stored)?.[1] ?? digestOf(stored);
}

/** The id of the key that opens a stored secret; undefined: it is not sealed. */
export function sealedBy(stored: string): string | undefined {
  return sealedForm.exec(stored)?.[2];
}

/** Stands for the id of a key where nothing is encrypted. */
const noKey = 'none';

/** A stored secret as other datacenters get it: they can check the token, and nobody there can read it. */
export function digestOnly(stored: string): string {
  return `sealed:${digestOfStored(stored)}:${noKey}:${'A'.repeat(22)}`;
}

export function isDigestOnly(stored: string): boolean {
  return sealedBy(stored) === noKey;
}

/** Equal secrets give equal texts, so a write that changes nothing still leaves no trace. */
export function seal({ id, bytes }: SealingKey, secret: string): string {
  const digest = digestOf(secret);
  const cipher = createCipheriv('aes-256-gcm', keyFor(bytes, digest), nonce, { authTagLength });
  const encrypted = [cipher.update(secret, 'utf8'), cipher.final()];
  return `sealed:${digest}:${id}:${Buffer.concat([cipher.getAuthTag(), ...encrypted]).toString('base64url')}`;
}

/** The plain text of a stored secret; undefined: this gateway has no key that opens it. */
export function unseal(view: ReadView, stored: string): string | undefined {
  const [, digest, id = '', text = ''] = sealedForm.exec(stored) ?? [];
  if (digest === undefined) return stored;
  const key = view.get(Kind.sealingKey, id)?.value;
  if (!key) return undefined;
  const bytes = Buffer.from(text, 'base64url');
  const decipher = createDecipheriv('aes-256-gcm', keyFor(key, digest), nonce, { authTagLength });
  decipher.setAuthTag(bytes.subarray(0, authTagLength));
  try {
    return Buffer.concat([decipher.update(bytes.subarray(authTagLength)), decipher.final()]).toString('utf8');
  } catch {
    return undefined;
  }
}

export function sealingKeys(view: ReadView): readonly SealingKey[] {
  const rows = [...view.range(Kind.sealingKey, '', undefined)];
  return rows.flatMap(({ key, value }) => (value === null ? [] : { id: key, bytes: value }));
}

/** Node takes several times as long to start a cipher with plain bytes as with a `KeyObject`. */
function keyFor(key: Uint8Array, digest: string): KeyObject {
  return createSecretKey(createHmac('sha256', createSecretKey(key)).update(digest).digest());
}
