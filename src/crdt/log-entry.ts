import type { Brand } from '../kernel/brand.ts';
import type { VersionedValue } from './merge.ts';

/** Id of a gateway's log: 128 random bits as 32 hex digits. It is stored in the database with the log. */
export type OriginId = Brand<string, 'OriginId'>;

/**
 * Registers in one log entry at most. Consul's limit for the operations of a transaction, which is applied as a whole.
 */
export const registersPerEntryMax = 128;

export const originForm = /^[0-9a-f]{32}$/;

export function isOriginId(text: string): text is OriginId {
  return originForm.test(text);
}

/** A register as it is replicated: what every replica holds of it. */
export interface ReplicatedRecord extends VersionedValue {
  /** Number of its kind. A replica stores registers of kinds that it does not know, too. */
  readonly kind: number;
  readonly key: string;
  /** Stamp of the write that created it, or created it again after a delete. */
  readonly born: number;
  /** Secondary key: a service's name, the session that locks a key, a node's id. */
  readonly ix: string | null;
  /** Only sent while the history of keys is on. No register stores it, and merge ignores it. */
  readonly attribution?: Attribution;
}

export interface Attribution {
  readonly author: Author;
  /** The stamp of the version that the writer replaced; 0 if it had no row. By it a receiver knows whether it has missed one. */
  readonly replaces: number;
}

/** The client that asked for a write. */
export interface Author {
  /** An accessor ID, never a secret. */
  readonly token: string;
  /** The start of the token's description. The token may have ended when somebody reads the history. */
  readonly description?: string;
  /** What the request says about its host, and the address of its connection. */
  readonly host: string;
  readonly address: string;
}

/**
 * One entry of an origin's log as it is replicated. Its dot is (origin, seq); seqs count from 1 without gaps, so that a
 * missing entry is noticed. An entry without records is *superseded*: later entries have overwritten everything that it
 * wrote.
 */
export interface LogEntry {
  readonly origin: OriginId;
  readonly seq: number;
  readonly records: readonly ReplicatedRecord[];
  /** How many registers it had when it was written, where later entries have overwritten some of them since. */
  readonly size?: number;
}
