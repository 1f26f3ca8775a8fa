import type { GroupMessage } from './messages.ts';
import type { Batch, Seat, Slot, SlotHeader, Vote } from './slot.ts';

/**
 * What a `Group` needs of its gateway. Every call is made inside the transaction of the drive loop, which gives the group no
 * further input until that transaction is on disk, except by `Group.overhear` and `Group.whileFlushing`.
 */
export interface GroupPort {
  saveVote(vote: Vote): void;
  saveSlot(slot: Slot): void;
  /** Sends over the stream, once the transaction is on disk. Where `isEarly` is set, the message may leave before that. */
  send(to: Seat, message: GroupMessage, isEarly: boolean): void;

  /** False until the startup check is over: the database may be a restored backup. Until then the group ignores all input. */
  isReady(): boolean;
  /** False for a server that is about to stop. It does not stand, and hands over if it leads. */
  mayLead(): boolean;
  /** Whether this server should hand over to a standby that keeps up, although it may lead. Never true in both directions. */
  prefers(standby: Seat): boolean;

  /** Whether the group's log up to `after`, and all of `restsOn`, is merged here (rules 4 and 5). If not, fetches it. */
  hasBasis(slot: Slot, leader: Seat): boolean;
  /** Merges the entries of a chosen slot that are not merged yet. At a serving leader, the batch's commands are answered. */
  merge(slot: Slot): void;

  /** Whether commands wait for a batch. */
  hasWork(): boolean;
  /**
   * Decides the next batch on the state after `previous`, which is merged, and leaves no trace of it. It is also called without
   * work: for a leader's first batch, for each step of a change of seats, and every few seconds.
   */
  draft(next: SlotHeader, previous: Slot): Batch;

  /** This server leads, and has merged all that earlier leaders have chosen. `inherited` was the last of it. */
  beganServing(inherited: Slot): void;
  /** Follows each `beganServing`. A batch that was not merged may still be chosen by a later leader. */
  stoppedServing(): void;
  /** The database lacks a slot that it has acknowledged, so it is a restored backup. The server must take a new seat id. */
  lostSlot(): void;
}
