import type { ReadMeta, ReadOptions } from '../../consul/read/consul-reader.ts';

/** Consul has one index for each of these, which moves with every change in it. `instances` includes the nodes. */
export type TableName = 'keys' | 'instances' | 'checks';

/**
 * In the order in which parts get a watch:
 * - `health`: the critical or warning checks;
 * - `list`: the nodes, the names of services, or the prepared queries;
 * - `scan`: a long list that finds the changes which wake no other part;
 * - `data`: a service, or a leaf of keys.
 */
export const roles = ['health', 'list', 'scan', 'data'] as const;
export type Role = (typeof roles)[number];

export type LookOptions = ReadOptions & {
  readonly signal: AbortSignal;
  /** Given with `waiting`. Counts a watch that outlasts this look among those that are running. */
  readonly keepWatch?: <T>(watch: () => Promise<T>) => Promise<T>;
  /** Whether the part keeps changing, and nothing waits for this look. It may then leave a change unread (rule W5). */
  readonly mayPostpone?: () => boolean;
};

/** A piece of Consul's data that has a cheap *probe*, and is read only when the response to that probe changes. */
export interface Part {
  readonly role: Role;
  readonly table: TableName;
  /** Its changes do not move the table index, so an unchanged index proves nothing about it. */
  readonly isOutsideTable?: boolean;
  /** The index from which its probe can block. 0: it cannot, and is polled. */
  readonly waitIndex: number;
  /**
   * The index of a change that must have woken its last watch, by which the delay of watches is measured. 0 or left out: none is
   * known. The index of a response is not always one: that of a service, or of a missing key, also rises with other changes.
   */
  readonly wakeIndex?: number;
  /** Its last look has left a watch running, which the next look that waits takes over. */
  readonly hasWatch?: boolean;
  /** It rests between a probe and the reading, and so not after the reading (rule W5). */
  readonly postpones?: boolean;
  /** The size of a response to its probe, and of all its data. */
  readonly probeBytes: number;
  readonly bytes: number;
  /** Probes, and stores what has changed. Two looks may run at once: a watch, and a probe beside it. */
  look(options: LookOptions): Promise<Look>;
  /** Makes the next look read and compare everything. */
  forget(): void;
}

export interface Look {
  /** The response to the probe was not the same as before. */
  readonly isChanged: boolean;
  /** The change was not read, so the look proves nothing. */
  readonly isPostponed?: true;
  /** False: Consul hid something. Permissions change without any index, so the part is read again soon. */
  readonly isCertain: boolean;
  /** What was read from Consul. */
  readonly bytes: number;
  /** How long the part is to be left alone. */
  readonly restMs: number;
}

/** @throws Error for a response that may be outdated */
export function provenIndex({ index, knownLeader }: ReadMeta, about: string): number {
  if (index !== null && knownLeader) return index;
  throw new Error(`Consul responds about ${about} without a leader, or without an index`);
}
