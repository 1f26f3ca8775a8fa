import type { OriginId, ReplicatedRecord } from '../crdt/log-entry.ts';

/** One vote in a group. */
export interface Seat {
  /** 32 random hex digits, stored in the server's database. A wiped server has a new id, and so has no seat (rule 10). */
  readonly id: string;
  /** Says only where messages go. */
  readonly nodeId: string;
}

/** One set of seats; while they change, the old set and the new one (rule 9). */
export type Seating = readonly (readonly Seat[])[];

/** What the leader has decided at once. The protocol only counts the entries; the rest is the gateway's. */
export interface Batch {
  /** The records of each entry of the group's log. */
  readonly entries: readonly (readonly ReplicatedRecord[])[];
  /** Every later batch has stamps above this one. */
  readonly stamp: number;
  /** How far a server must have other logs before it takes this batch (rule 5). */
  readonly restsOn: readonly { readonly origin: OriginId; readonly seq: number }[];
  /** What a later leader must know beside the log: receipts, and work that is unfinished. */
  readonly memo: Uint8Array;
}

/** Slots are ordered by ballot, then by number. */
export interface SlotId {
  readonly ballot: number;
  /** Counts from 1, through all ballots. */
  readonly number: number;
}

export interface SlotHeader extends SlotId {
  /** The seq of the group's log before the first entry. */
  readonly after: number;
  readonly seating: Seating;
}

/** The newest batch that a server has taken. It is Raft's log, cut to its last element. */
export interface Slot extends SlotHeader, Batch {}

/** Raft's `currentTerm` and `votedFor`. */
export interface Vote {
  readonly ballot: number;
  /** The id of a seat; null before this server has voted in the ballot. */
  readonly votedFor: string | null;
}

export const noVote: Vote = { ballot: 0, votedFor: null };

/** The slot with which one server, and only one, begins a group. The others begin without a slot. */
export function foundingSlot(seats: readonly Seat[]): Slot {
  const batch = { entries: [], stamp: 0, restsOn: [], memo: new Uint8Array() };
  return { ballot: 0, number: 1, after: 0, seating: [seats], ...batch };
}

/** The seq of the group's log once the slot is merged. */
export function endOf(slot: Slot): number {
  return slot.after + slot.entries.length;
}

/** No slot is older than any. */
export function isOlder(a: SlotId | undefined, b: SlotId | undefined): boolean {
  if (a === undefined || b === undefined) return b !== undefined;
  return (a.ballot - b.ballot || a.number - b.number) < 0;
}

/** Whether more than half of each set agrees. */
export function hasMajority(seating: Seating, agrees: (seatId: string) => boolean): boolean {
  return seating.every((seats) => 2 * seats.filter(({ id }) => agrees(id)).length > seats.length);
}

/** Each seat once. */
export function seatsOf(seating: Seating): readonly Seat[] {
  return [...new Map(seating.flat().map((seat) => [seat.id, seat])).values()];
}

export function isSeated(seating: Seating, seatId: string): boolean {
  return seating.some((seats) => seats.some(({ id }) => id === seatId));
}

/** Rule 9: the next slot keeps the only set of seats, and may add a second one. Of two sets it keeps only the second. */
export function mayFollow(before: Seating, next: Seating): boolean {
  return next[0] === before.at(-1) && before.length + next.length <= 3;
}
