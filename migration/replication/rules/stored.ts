import type { Version } from '../../../src/crdt/version.ts';

/** What the target has under one key, tombstones included. */
export type Stored = Version & {
  readonly key: string;
  readonly deleted: boolean;
  /** Hex SHA-256 of the canonical value (consul/rules/digest.ts). It has no meaning for a tombstone. */
  readonly digest: string;
  /**
   * When this was stored, on the caller's counter of requests to Consul. Only what was stored before a response was asked
   * for can contradict the response. 0 where the target is always read before Consul.
   */
  readonly storedAt: number;
};

/** One entry in a response of Consul. */
export type Listed = {
  readonly key: string;
  /** Consul's ModifyIndex, but see consul/rules/check-stamp.ts. */
  readonly stamp: number;
  readonly digest: string;
};

/** What a response of Consul can be judged by. */
export type AnswerTrust = {
  /** The timeline when the response was asked for. */
  readonly timeline: number;
  /** The caller's counter of requests when the response was asked for. */
  readonly askedAt: number;
  /** X-Consul-Index; null when missing. */
  readonly index: number | null;
  readonly knownLeader: boolean;
  /** Entries that the token may not read were left out. */
  readonly filtered: boolean;
};

/**
 * The term under which Consul's value of a key is stored here: the term of the zone that is lent to Consul, or 0 for
 * `migrate copy`, where no zone is. What the target has under a later term was written by its clients, and is kept.
 */
export type SourceTermOf = (key: string) => number;
