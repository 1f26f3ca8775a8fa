import { endpoint, type Endpoint } from '../wire/endpoint.ts';
import {
  extended,
  flag,
  hexId,
  list,
  nullable,
  oneOf,
  struct,
  text,
  toBytes,
  uint,
  union,
} from '../wire/schema.ts';
import { coordinateSchema, type Coordinate } from './coordinates.ts';
import { memberFacts, nodeIdForm, type MemberFacts, type MemberState } from './member.ts';

/** `pruned`: an operator removed the member. This is remembered for a while, so that no other member brings it back. */
export type UpdateState = MemberState | 'pruned';

/**
 * What one member knows of another. Most changes concern the state only: without facts an update is a tenth of the
 * size.
 */
export interface MemberUpdate {
  readonly id: string;
  readonly incarnation: number;
  readonly state: UpdateState;
  /** The incarnation of the facts that the sender holds, also where it does not send them. */
  readonly factsIncarnation: number;
  readonly facts: MemberFacts | null;
  /** For a suspicion: id of the member that raised or confirms it. */
  readonly by: string | null;
  /** How long ago the member failed, left or was pruned, in milliseconds; 0 for live ones. */
  readonly ageMs: number;
}

/** One member in a `summary`. */
export type MemberSummary = Pick<MemberUpdate, 'id' | 'incarnation' | 'state' | 'factsIncarnation'>;

/** Why a gateway is refused as a member; `foreign`: the pool is not for its datacenter. */
export type RefusalKind = 'cluster' | 'name' | 'id' | 'protocol' | 'full' | 'foreign';

/** What a gateway tells of itself when it joins or compares. */
interface Introduction {
  /** The answer carries the same number. */
  readonly seq: number;
  /** A random number that tells two processes with one id apart. */
  readonly run: number;
  /** Empty while the sender belongs to none. */
  readonly cluster: string;
  readonly incarnation: number;
  readonly factsIncarnation: number;
  readonly facts: MemberFacts;
  /** Digest of all that the sender holds: members with equal digests hold the same. */
  readonly digest: number;
  /** How many members the sender holds, itself included. */
  readonly members: number;
}

export type SwimMessage =
  /** A probe, answered by `ack`. `stream`: it was sent over the stream channel, and the answer has to use it too. */
  | {
      readonly kind: 'ping';
      readonly seq: number;
      readonly sender: string;
      readonly target: string;
      readonly stream: boolean;
      readonly coordinate: Coordinate | null;
      readonly updates: readonly MemberUpdate[];
    }
  /** `relayed`: forwarded by a member that was asked to ping; `sender` is the member that was pinged. */
  | {
      readonly kind: 'ack';
      readonly seq: number;
      readonly sender: string;
      readonly run: number;
      readonly stream: boolean;
      readonly relayed: boolean;
      readonly coordinate: Coordinate | null;
      readonly updates: readonly MemberUpdate[];
    }
  /**
   * Asks for an indirect probe. After `nackAfterMs` without an answer the helper sends `nack`, which shows that it is
   * there.
   */
  | {
      readonly kind: 'ping-req';
      readonly seq: number;
      readonly sender: string;
      readonly target: string;
      readonly endpoint: Endpoint;
      readonly nackAfterMs: number;
    }
  | { readonly kind: 'nack'; readonly seq: number; readonly sender: string }
  | { readonly kind: 'gossip'; readonly sender: string; readonly updates: readonly MemberUpdate[] }
  /**
   * Asks to join, or to compare memberships. Answered by `push-pull-reply` or `refusal`, and by `summary` or `members`
   * where the digests differ.
   */
  | ({ readonly kind: 'push-pull' } & Introduction)
  | ({ readonly kind: 'push-pull-reply' } & Introduction)
  | {
      readonly kind: 'refusal';
      readonly seq: number;
      readonly cluster: string;
      readonly reason: RefusalKind;
      readonly text: string;
      /** The receiver's id, if the pool has removed it and given its name to another gateway. Needs no request. */
      readonly replaced?: string;
    }
  /** All members that the sender holds with `from <= id < to`; an empty `to` means to the end. */
  | {
      readonly kind: 'summary';
      readonly sender: string;
      readonly from: string;
      readonly to: string;
      readonly entries: readonly MemberSummary[];
    }
  | { readonly kind: 'want'; readonly sender: string; readonly ids: readonly string[] }
  | { readonly kind: 'members'; readonly sender: string; readonly updates: readonly MemberUpdate[] };

export type PushPull = Extract<SwimMessage, { kind: 'push-pull' }>;
export type PushPullReply = Extract<SwimMessage, { kind: 'push-pull-reply' }>;

/** Whether a message is accepted from a gateway outside the cluster: those by which it joins, or is refused. */
export function crossesClusters({ kind }: SwimMessage): boolean {
  return kind === 'push-pull' || kind === 'push-pull-reply' || kind === 'refusal';
}

const id = hexId(nodeIdForm);
const uint32 = uint(2 ** 32 - 1);
/** Far above any real incarnation, far below where numbers stop being whole. */
export const incarnationMax = 2 ** 48;
const incarnation = uint(incarnationMax);
const ageMs = uint(2 ** 42);
const cluster = text(64);
const state = oneOf<UpdateState>('alive', 'suspect', 'failed', 'left', 'pruned');

const updateFields = { id, incarnation, state, factsIncarnation: incarnation };
const memberUpdate = struct<MemberUpdate>({
  ...updateFields,
  facts: nullable(memberFacts),
  by: nullable(id),
  ageMs,
});

export const updatesMax = 1024;
export const summaryMax = 1024;
const updates = list(memberUpdate, updatesMax);
const coordinate = nullable(coordinateSchema);
const introduction = {
  seq: uint32,
  run: uint32,
  cluster,
  incarnation,
  factsIncarnation: incarnation,
  facts: memberFacts,
  digest: uint32,
  members: uint(2 ** 20),
};

export const swimMessage = union<SwimMessage>({
  ping: [1, struct({ seq: uint32, sender: id, target: id, stream: flag, coordinate, updates })],
  ack: [
    2,
    struct({ seq: uint32, sender: id, run: uint32, stream: flag, relayed: flag, coordinate, updates }),
  ],
  'ping-req': [3, struct({ seq: uint32, sender: id, target: id, endpoint, nackAfterMs: uint(600_000) })],
  nack: [4, struct({ seq: uint32, sender: id })],
  gossip: [5, struct({ sender: id, updates })],
  'push-pull': [6, struct<Introduction>(introduction)],
  'push-pull-reply': [7, struct<Introduction>(introduction)],
  refusal: [
    8,
    extended<Omit<Extract<SwimMessage, { kind: 'refusal' }>, 'kind'>>(
      {
        seq: uint32,
        cluster,
        reason: oneOf<RefusalKind>('cluster', 'name', 'id', 'protocol', 'full', 'foreign'),
        text: text(1024),
      },
      { replaced: id },
    ),
  ],
  summary: [
    9,
    struct({
      sender: id,
      from: text(36),
      to: text(36),
      entries: list(struct<MemberSummary>(updateFields), summaryMax),
    }),
  ],
  want: [10, struct({ sender: id, ids: list(id, summaryMax) })],
  members: [11, struct({ sender: id, updates })],
});

const factsBytes = new WeakMap<MemberFacts, number>();

/** Upper bound of an update's encoded size. */
export function updateBytes({ facts, by }: MemberUpdate): number {
  // Array header, id, incarnation, state, incarnation of the facts, nil, accuser, age.
  const withoutFacts = 1 + 18 + 9 + 1 + 9 + 1 + (by === null ? 1 : 18) + 9;
  if (facts === null) return withoutFacts;
  let bytes = factsBytes.get(facts);
  if (bytes === undefined) {
    bytes = toBytes(memberFacts, facts).length;
    factsBytes.set(facts, bytes);
  }
  return withoutFacts + bytes;
}

/** Upper bounds of the encoded size without updates: of a ping or an ack, and of a gossip message. */
export const pingBytes = 112;
export const gossipBytes = 32;
