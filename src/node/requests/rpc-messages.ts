import { originForm, type Author, type OriginId } from '../../crdt/log-entry.ts';
import { nodeIdForm } from '../../swim/member.ts';
import { author } from '../../wire/record.ts';
import {
  anyText,
  bytes,
  extended,
  flag,
  hexId,
  list,
  nullable,
  oneOf,
  struct,
  text,
  uint,
  union,
  type Schema,
} from '../../wire/schema.ts';
import type { CommandOutcome } from '../../state/command.ts';
import { forwardedOutcome } from './outcome-schema.ts';
import { forwardedCommand, type ForwardedCommand } from './command-schema.ts';

/** A position in an origin's log. A replica has reached it once it has seen all entries up to this seq. */
export interface LogPosition {
  readonly origin: OriginId;
  readonly seq: number;
}

/** A command, forwarded to the owner of its zone. */
export interface Forward {
  readonly kind: 'forward';
  readonly id: number;
  /** Node id of the sender. */
  readonly from: string;
  /** How far the sender has logged. The owner waits until it has that much, since the command may use a session from that log. */
  readonly after: LogPosition;
  /** How long the sender waits, from now. */
  readonly waitMs: number;
  readonly command: ForwardedCommand;
  /** Set where the owner is a group. */
  readonly route?: GroupRoute;
  /** The author, if the command is an `AuthoredCommand`. */
  readonly author?: Author;
  /**
   * With a command that takes locks: the gateways that have stored its intents. The owner asks all others (`IntentRequests`).
   */
  readonly intentsAt?: readonly string[];
}

/** How a command reaches a group exactly once: see `Receipts`. */
export interface GroupRoute {
  readonly groupId: string;
  /** No leader of another ballot takes this message. */
  readonly ballot: number;
  /** Names the command among those of its sender, in all repetitions. */
  readonly number: number;
  /** An earlier leader may have taken it. */
  readonly isRepeat: boolean;
  /** The sender repeats no command with a lower number. */
  readonly doneBelow: number;
}

export interface ForwardReply {
  readonly kind: 'forward-reply';
  readonly id: number;
  readonly outcome: CommandOutcome;
  /** How far the owner has logged after the command. The other gateway responds to its client once it has reached that. */
  readonly position: LogPosition;
}

/** Asks the owner of zones how far it has logged, for a consistent read. */
export interface Confirm {
  readonly kind: 'confirm';
  readonly id: number;
  readonly from: string;
  /** Prefixes of zones that the sender believes to be the receiver's. */
  readonly zones: readonly string[];
  /** Set where the receiver is asked as the leader of this group. */
  readonly groupId?: string;
  /** In a fleet with groups: the session that the sender wants to renew. */
  readonly session?: string;
  /** What the keys that are to be read begin with. */
  readonly prefix?: string;
  /** A client reads the key `prefix`, or all keys below it, and the sender's copy shows a lock among them. */
  readonly locked?: 'key' | 'prefix';
}

export interface ConfirmReply {
  readonly kind: 'confirm-reply';
  readonly id: number;
  /** The first of the zones that the sender does not decide now, and why. */
  readonly refused: { readonly zone: string; readonly reason: string } | null;
  /** The terms under which it owns the zones, in the order of the request; empty when it refused. */
  readonly terms: readonly number[];
  readonly position: LogPosition;
  /** See `lockDigest`. */
  readonly digest?: number;
}

/** A call to the process around another gateway's machine: a keyring command or a user event, for example. */
export interface Call {
  readonly kind: 'call';
  readonly id: number;
  readonly from: string;
  readonly service: CallService;
  readonly body: Uint8Array;
}

export interface CallReply {
  readonly kind: 'call-reply';
  readonly id: number;
  readonly error: string | null;
  readonly body: Uint8Array;
}

/** An index that a client gave for a key. */
export interface KeyIndex {
  readonly key: string;
  readonly index: number;
}

/** Asks another server of a group which versions it shows under these indexes. */
export interface StampsAsk {
  readonly kind: 'stamps-ask';
  readonly id: number;
  readonly indexes: readonly KeyIndex[];
}

export interface StampsTell {
  readonly kind: 'stamps-tell';
  readonly id: number;
  /** In the order of the question; 0 where the key has another index. */
  readonly stamps: readonly number[];
}

export type CallService =
  | 'keyring'
  | 'event'
  | 'session'
  | 'http'
  | 'migration'
  | 'sealing-key'
  | 'share'
  | 'wan-relay'
  | 'restore'
  | 'zone'
  | 'incident'
  | 'revocations'
  | 'log-position';

/** The client of a `Forward` has left. If the command still waits, the owner drops it. It replies in any case. */
export interface ForwardCancel {
  readonly kind: 'forward-cancel';
  readonly id: number;
  readonly from: string;
}

export type RpcMessage =
  | Forward
  | ForwardReply
  | ForwardCancel
  | Confirm
  | ConfirmReply
  | Call
  | CallReply
  | StampsAsk
  | StampsTell;

const position: Schema<LogPosition> = struct<LogPosition>({
  origin: hexId<OriginId>(originForm),
  seq: uint(),
});
const id = uint();
const from = hexId(nodeIdForm);
const reason = anyText;
/** Zones of one owner that one read spans. */
const zonesMax = 10_000;
/** The frame that carries the message bounds it further. */
const body = bytes(16 * 1024 * 1024);

export const rpcVariants = {
  forward: [
    64,
    extended<Omit<Forward, 'kind'>>(
      {
        id,
        from,
        after: position,
        waitMs: uint(24 * 3600 * 1000),
        command: forwardedCommand,
      },
      {
        route: struct<GroupRoute>({
          groupId: from,
          ballot: uint(),
          number: id,
          isRepeat: flag,
          doneBelow: id,
        }),
        author,
        intentsAt: list(from, 1024),
      },
    ),
  ],
  'forward-reply': [65, struct<Omit<ForwardReply, 'kind'>>({ id, outcome: forwardedOutcome, position })],
  confirm: [
    66,
    extended<Omit<Confirm, 'kind'>>(
      { id, from, zones: list(anyText, zonesMax) },
      { groupId: from, session: text(64), prefix: anyText, locked: oneOf('key', 'prefix') },
    ),
  ],
  'confirm-reply': [
    67,
    extended<Omit<ConfirmReply, 'kind'>>(
      {
        id,
        refused: nullable(struct<{ zone: string; reason: string }>({ zone: anyText, reason })),
        terms: list(uint(), zonesMax),
        position,
      },
      { digest: uint() },
    ),
  ],
  call: [
    68,
    struct<Omit<Call, 'kind'>>({
      id,
      from,
      service: oneOf(
        'keyring',
        'event',
        'session',
        'http',
        'migration',
        'sealing-key',
        'share',
        'wan-relay',
        'restore',
        'zone',
        'incident',
        'revocations',
        'log-position',
      ),
      body,
    }),
  ],
  'call-reply': [69, struct<Omit<CallReply, 'kind'>>({ id, error: nullable(reason), body })],
  'stamps-ask': [
    76,
    struct<Omit<StampsAsk, 'kind'>>({
      id,
      indexes: list(struct<KeyIndex>({ key: anyText, index: uint() }), 1024),
    }),
  ],
  'stamps-tell': [77, struct<Omit<StampsTell, 'kind'>>({ id, stamps: list(uint(), 1024) })],
  'forward-cancel': [78, struct<Omit<ForwardCancel, 'kind'>>({ id, from })],
} as const;

export const rpcMessage: Schema<RpcMessage> = union<RpcMessage>(rpcVariants);
