import { createHmac } from 'node:crypto';
import { keyringFile, readKeys } from '../../src/io/gossip/keyring-file.ts';
import type { AgentConfig } from '../config/agent-config.ts';

// A host proves that it has a gossip key by an HMAC of its name. The proof shows nothing of the key, and is of no use for another name.

/** The gossip keys of Consul's agent on this machine, in base64. */
export interface ConsulKeys {
  /** The keyring, which shows the result of rotations. Undefined: there is no readable keyring. */
  readonly ring: readonly string[] | undefined;
  readonly encrypt: string | undefined;
  /** `encrypt_verify_incoming`. */
  readonly isRequired: boolean;
}

export const keyProofsMax = 256;

export function consulKeys({ dataDir, gossip }: Pick<AgentConfig, 'dataDir' | 'gossip'>): ConsulKeys {
  let ring: ConsulKeys['ring'];
  try {
    if (dataDir !== undefined && !gossip.disableKeyringFile) ring = readKeys(keyringFile(dataDir, 'lan'));
  } catch {
    // The file goes with Consul's data directory, and Consul may be writing it.
  }
  return { ring, encrypt: gossip.encryptKey, isRequired: gossip.encryptVerifyIncoming };
}

/** What a gateway keeps of a gossip key. It makes proofs, and decrypts nothing. */
export function hostKeyOf(gossipKey: string): string {
  return createHmac('sha256', Buffer.from(gossipKey, 'base64'))
    .update('grapevine host key')
    .digest('base64url');
}

export function keyProof(hostKey: string, node: string): string {
  return createHmac('sha256', hostKey).update(node.toLowerCase()).digest('base64url');
}

/** The proofs of a host: those that it has got from its gateway, and those of the keys on its machine. */
export function ownKeyProofs(config: AgentConfig, kept: readonly string[]): readonly string[] {
  const { ring = [], encrypt = [] } = consulKeys(config);
  const own = [encrypt, ring].flat().map((key) => keyProof(hostKeyOf(key), config.nodeName));
  return [...new Set([...own, ...kept])].slice(0, keyProofsMax);
}
