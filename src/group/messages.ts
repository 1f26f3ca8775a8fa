import { originForm, registersPerEntryMax, type OriginId } from '../crdt/log-entry.ts';
import { record } from '../wire/record.ts';
import {
  bytes,
  flag,
  hexId,
  list,
  nullable,
  optional,
  struct,
  uint,
  union,
  type Schema,
} from '../wire/schema.ts';
import type { Batch, Seat, Slot, SlotId, Vote } from './slot.ts';

// Messages between the servers of a group. They tolerate loss, duplication and reordering.

/** From the leader. Without a slot it is a heartbeat. */
export interface Offer {
  readonly kind: 'offer';
  /** Rises within a ballot. The answer repeats it. */
  readonly round: number;
  /** The number of the last slot that was chosen in this ballot; 0 for none. */
  readonly chosen: number;
  /** The highest `Held.taken` that the receiver has sent. */
  readonly acknowledged: number;
  readonly slot: Slot | null;
}

/** Responds to an offer. Numbers are those of slots of this ballot; 0 for none. */
export interface Held {
  readonly kind: 'held';
  readonly round: number;
  /** On disk. */
  readonly taken: number;
  /** On disk, or kept until what it rests on has come: it need not be sent again. */
  readonly received: number;
  readonly mayLead: boolean;
  /** See `Server.diskMs`. */
  readonly diskMs: number;
}

export type Body =
  | Offer
  | Held
  /** Asks for a vote. A trial (Raft's pre-vote) asks whether the sender would win the next ballot, and binds nobody. */
  | { readonly kind: 'candidacy'; readonly isTrial: boolean; readonly slot: SlotId }
  | { readonly kind: 'vote'; readonly isTrial: boolean }
  /** Responds to a message of an earlier ballot. */
  | { readonly kind: 'outdated' }
  /** The leader has stepped down, and the receiver is to stand at once. */
  | { readonly kind: 'handover' }
  | { readonly kind: 'head-ask'; readonly id: number }
  /** How far the leader has merged the group's log. */
  | { readonly kind: 'head-tell'; readonly id: number; readonly head: number };

interface Header {
  readonly group: string;
  readonly from: Seat;
  /** The id of the receiver's seat. */
  readonly to: string;
  /** The sender's. */
  readonly ballot: number;
}

export type GroupMessage = Header & Body;

const nodeId = hexId(/^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/);
const seatId = hexId(/^[0-9a-f]{32}$/);
const count = uint();
const seat = struct<Seat>({ id: seatId, nodeId });
const seatsMax = 16;
/** The frame that carries a message bounds lists and bytes further. */
const itemsMax = 1 << 20;

/** Also the form in which a slot is stored. */
export const slotSchema: Schema<Slot> = struct<Slot>({
  ballot: count,
  number: count,
  after: count,
  seating: list(list(seat, seatsMax), 2),
  entries: list(list(record, registersPerEntryMax), itemsMax),
  stamp: count,
  restsOn: list(
    struct<Batch['restsOn'][number]>({ origin: hexId<OriginId>(originForm), seq: count }),
    itemsMax,
  ),
  memo: bytes(64 * 1024 * 1024),
});

/** The form in which a vote is stored. */
export const voteSchema: Schema<Vote> = struct<Vote>({ ballot: count, votedFor: nullable(seatId) });

type Fields<K extends Body['kind']> = Omit<Extract<GroupMessage, { readonly kind: K }>, 'kind'>;
const header = { group: nodeId, from: seat, to: seatId, ballot: count };

export const groupMessage: Schema<GroupMessage> = union<GroupMessage>({
  offer: [
    96,
    struct<Fields<'offer'>>({
      ...header,
      round: count,
      chosen: count,
      acknowledged: count,
      slot: nullable(slotSchema),
    }),
  ],
  held: [
    97,
    struct<Fields<'held'>>({
      ...header,
      round: count,
      taken: count,
      received: count,
      mayLead: flag,
      diskMs: optional(count, 0),
    }),
  ],
  candidacy: [
    98,
    struct<Fields<'candidacy'>>({
      ...header,
      isTrial: flag,
      slot: struct<SlotId>({ ballot: count, number: count }),
    }),
  ],
  vote: [99, struct<Fields<'vote'>>({ ...header, isTrial: flag })],
  outdated: [100, struct<Header>(header)],
  handover: [101, struct<Header>(header)],
  'head-ask': [102, struct<Fields<'head-ask'>>({ ...header, id: count })],
  'head-tell': [103, struct<Fields<'head-tell'>>({ ...header, id: count, head: count })],
});
