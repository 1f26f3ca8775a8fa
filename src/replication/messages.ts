import { originForm, registersPerEntryMax, type OriginId } from '../crdt/log-entry.ts';
import type { SeqRange } from '../crdt/seq-ranges.ts';
import { record, valueBytesMax } from '../wire/record.ts';
import {
  anyText,
  bytes,
  extended,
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
import type { EntryBody, OriginName, OriginRanges, OriginSeen } from './message-parts.ts';
import type { Cursor, Dot } from './log.ts';
import type {
  AuditAskMessage,
  AuditHintMessage,
  AuditRow,
  AuditRowsMessage,
  AuditSameMessage,
  LogAskMessage,
  LogTellMessage,
  StatePageMessage,
  StatePullMessage,
  StateRow,
  SyncBusyMessage,
  SyncDoneMessage,
  SyncGroup,
  SyncHintMessage,
  SyncOpenMessage,
  SyncPageMessage,
  SyncPullMessage,
  SyncSameMessage,
  SyncVectorMessage,
} from './sync-messages.ts';
import { takeoversMax } from './sync-messages.ts';

// Messages between gateways of one datacenter about the log and the state. They tolerate loss, duplication and
// reordering: each says something that stays true, or asks for something.

/**
 * How many logs of a context stand in the field that release 0.9 refuses if it is longer. Further ones stand at the end of the
 * message.
 */
export const contextMax = 256;

/** Log entries on their way down the tree of their origin, or entries that the receiver asked for. */
export interface DotsMessage {
  readonly kind: 'dots';
  /** A number that the acknowledgement repeats; 0 asks for none. */
  readonly tag: number;
  /** The receiver stands at the root of its region's tree for these entries, and serves the root's children, too. */
  readonly lead: boolean;
  readonly origin: OriginId;
  /** Node id of the log's writer; null where membership tells it. */
  readonly nodeId: string | null;
  readonly dots: readonly EntryBody[];
  /**
   * Set where some entries are superseded or partial: a gateway that has seen all of this has what overwrote them.
   * Until then such an entry is not seen, since its registers would show the values from before it.
   */
  readonly context: readonly OriginRanges[];
}

export interface AckMessage {
  readonly kind: 'ack';
  /** A hash of the sender's node id: enough to tell apart the receivers of one message. */
  readonly by: number;
  readonly tags: readonly number[];
}

/** Asks for missing entries; answered with `dots`. */
export interface WantMessage extends OriginRanges {
  readonly kind: 'want';
  readonly by: string;
  /** Unused: see `wantFields`. */
  readonly safeStampS: number;
  /** A request waits for the entries, so they are to come over the stream: packets may not reach the asker. */
  readonly isAwaited?: boolean;
}

export interface Head {
  readonly origin: OriginId;
  /** The highest seq of the origin, `ageMs` ago. */
  readonly head: number;
  /** The clock of the origin's writer at that time, in seconds, rounded down: every later entry has a stamp above. */
  readonly stampS: number;
  /** The writer had seen everything that members wrote up to this many seconds before `stampS`. */
  readonly seenLagS: number;
  /** How long ago that was at most when the message was sent. */
  readonly ageMs: number;
}

/** What the sender had seen of all live members of a region: see `RegionFreshness`. */
export interface RegionClaim {
  /** Hash of the region's name. */
  readonly region: number;
  /** A digest of the seqs that the sender has seen of the members' logs. */
  readonly digest: number;
  /** The sender had everything that they had written this long ago. */
  readonly ageMs: number;
  /** The same as a stamp: everything with stamps up to this second is included. */
  readonly stampS: number;
  /** Those members had seen everything that members wrote up to this many seconds before `stampS`. */
  readonly seenLagS: number;
}

/** A reading of the sender's clock, which only the sender can interpret. `life` tells apart the runs of one process. */
export interface Token {
  readonly life: number;
  readonly atMs: number;
}

export interface Echo extends Token {
  /** How long the echoing gateway held the token. */
  readonly heldMs: number;
}

/** How far some logs have grown, and how old that news is. Rides on probes, and is sent as a heartbeat. */
export interface HeadsMessage {
  readonly kind: 'heads';
  readonly by: string;
  readonly token: Token;
  /** The last token that came from the receiver of this message. It bounds how long this message travelled. */
  readonly echo: Echo | null;
  readonly claims: readonly RegionClaim[];
  readonly heads: readonly Head[];
  /** The sender's wall clock: see `FleetClock`. */
  readonly wallMs?: number;
}

export type ReplicationMessage =
  | DotsMessage
  | AckMessage
  | WantMessage
  | HeadsMessage
  | SyncOpenMessage
  | SyncSameMessage
  | SyncBusyMessage
  | SyncVectorMessage
  | SyncPullMessage
  | SyncPageMessage
  | SyncDoneMessage
  | SyncHintMessage
  | StatePullMessage
  | StatePageMessage
  | AuditAskMessage
  | AuditRowsMessage
  | AuditSameMessage
  | AuditHintMessage
  | LogAskMessage
  | LogTellMessage;

const nodeId = hexId(/^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/);
const originId = hexId<OriginId>(originForm);
const seq = uint();
const uint16 = uint(0xffff);
const uint32 = uint(0xffff_ffff);

/** Limits that senders keep and receivers check. */
export const entriesPerMessageMax = 4096;
export const rangesMax = 1024;
export const headsMax = 64;
export const claimsMax = 64;
export const tagsMax = 256;
export const bucketCount = 64;
export const originsMax = 1 << 16;
export const rowsMax = 4096;
export const auditOriginsMax = 128;

/** Hashes are signed 32-bit numbers here, and unsigned in messages. */
export const unsigned = (hash: number): number => hash >>> 0;

const bodyFields = struct<Required<EntryBody>>({
  seq,
  records: list(record, registersPerEntryMax),
  size: optional(uint(registersPerEntryMax), 0),
});
const body: Schema<EntryBody> = {
  pack: ({ seq: number, records, size = 0 }) => bodyFields.pack({ seq: number, records, size }),
  unpack: (raw, at) => {
    const { seq: number, records, size } = bodyFields.unpack(raw, at);
    const isPartial = records.length > 0 && size > records.length;
    return { seq: number, records, ...(isPartial && { size }) };
  },
};
const originName = struct<OriginName>({ origin: originId, nodeId });
const cursor = struct<Cursor>({ kind: uint16, key: anyText });

const stateRow = struct<StateRow>({
  at: uint(2 * rowsMax),
  seq,
  kind: uint16,
  key: anyText,
  term: uint(),
  timeline: uint(),
  stamp: uint(),
  value: nullable(bytes(valueBytesMax)),
  born: uint(),
  ix: nullable(anyText),
  beside: optional(uint(registersPerEntryMax), 0),
});

/** Packed as the start and the length. So `from` is never above `to`. */
const range: Schema<SeqRange> = {
  pack: ({ from, to }) => [from, to - from],
  unpack: (raw, at) => {
    const pair = list(seq, 2).unpack(raw, at);
    const from = seq.unpack(pair[0], at);
    return { from, to: seq.unpack(from + seq.unpack(pair[1], at), at) };
  },
};
const ranges = list(range, rangesMax);
const originSeen = struct<OriginSeen>({ origin: originId, nodeId, seen: ranges });
const originRanges = struct<OriginRanges>({ origin: originId, ranges });

interface WithContext {
  readonly context: readonly OriginRanges[];
}
interface SplitContext {
  readonly moreContext: readonly OriginRanges[] | undefined;
}
const logsOfContext = list(originRanges, originsMax);
const moreContext = optional<readonly OriginRanges[] | undefined>(
  {
    pack: (value) => (value === undefined ? null : logsOfContext.pack(value)),
    unpack: (raw, at) => logsOfContext.unpack(raw, at),
  },
  undefined,
);

/** A message whose context is split at `contextMax`. */
function splitContext<T extends WithContext>(schema: Schema<T & SplitContext>): Schema<T> {
  return {
    pack: (message) => {
      const { context } = message;
      const more = context.length > contextMax ? context.slice(contextMax) : undefined;
      return schema.pack({ ...message, context: context.slice(0, contextMax), moreContext: more });
    },
    unpack: (raw, at) => {
      const { moreContext: more, ...message } = schema.unpack(raw, at);
      const whole = message as unknown as T;
      return more === undefined ? whole : { ...whole, context: [...whole.context, ...more] };
    },
  };
}

const wallMs = uint();
const marks = list(struct<Dot>({ origin: originId, seq }), originsMax);

export const replicationMessage: Schema<ReplicationMessage> = union<ReplicationMessage>({
  dots: [
    32,
    splitContext<Omit<DotsMessage, 'kind'>>(
      struct({
        tag: uint16,
        lead: flag,
        origin: originId,
        nodeId: nullable(nodeId),
        dots: list(body, entriesPerMessageMax),
        context: list(originRanges, contextMax),
        moreContext,
      }),
    ),
  ],
  ack: [33, struct<Omit<AckMessage, 'kind'>>({ by: uint32, tags: list(uint16, tagsMax) })],
  want: [
    34,
    extended<Omit<WantMessage, 'kind'>>(
      { by: nodeId, origin: originId, ranges, safeStampS: uint32 },
      { isAwaited: flag },
    ),
  ],
  heads: [
    35,
    extended<Omit<HeadsMessage, 'kind'>>(
      {
        by: nodeId,
        token: struct<Token>({ life: uint16, atMs: uint() }),
        echo: nullable(struct<Echo>({ life: uint16, atMs: uint(), heldMs: uint() })),
        claims: list(
          struct<RegionClaim>({
            region: uint32,
            digest: uint32,
            ageMs: uint(),
            stampS: uint32,
            seenLagS: uint32,
          }),
          claimsMax,
        ),
        heads: list(
          struct<Head>({ origin: originId, head: seq, stampS: uint32, seenLagS: uint32, ageMs: uint() }),
          headsMax,
        ),
      },
      { wallMs },
    ),
  ],
  'sync-open': [
    36,
    struct<Omit<SyncOpenMessage, 'kind'>>({ id: uint32, by: nodeId, digests: bytes(bucketCount * 4) }),
  ],
  'sync-same': [37, struct<Omit<SyncSameMessage, 'kind'>>({ id: uint32 })],
  'sync-busy': [38, struct<Omit<SyncBusyMessage, 'kind'>>({ id: uint32, retryMs: uint32 })],
  'sync-vector': [
    39,
    extended<Omit<SyncVectorMessage, 'kind'>>(
      {
        id: uint32,
        by: nodeId,
        collectedBelow: uint(),
        seenStampS: uint32,
        buckets: list(uint(bucketCount - 1), bucketCount),
        seen: list(originSeen, originsMax),
      },
      { marks },
    ),
  ],
  'sync-pull': [
    40,
    struct<Omit<SyncPullMessage, 'kind'>>({ id: uint32, by: nodeId, items: list(originRanges, 256) }),
  ],
  'sync-page': [
    41,
    splitContext<Omit<SyncPageMessage, 'kind'>>(
      struct({
        id: uint32,
        whole: flag,
        groups: list(
          struct<SyncGroup>({
            origin: originId,
            nodeId,
            superseded: list(range, entriesPerMessageMax),
            dots: list(body, entriesPerMessageMax),
          }),
          256,
        ),
        context: list(originRanges, contextMax),
        moreContext,
      }),
    ),
  ],
  'sync-hint': [
    42,
    extended<Omit<SyncHintMessage, 'kind'>>(
      { by: nodeId, digest: uint32, root: nodeId },
      { fetching: list(originId, originsMax) },
    ),
  ],
  'state-pull': [43, struct<Omit<StatePullMessage, 'kind'>>({ id: uint32, by: nodeId, from: cursor })],
  'state-page': [
    44,
    extended<Omit<StatePageMessage, 'kind'>>(
      {
        id: uint32,
        from: cursor,
        to: nullable(cursor),
        collectedBelow: uint(),
        origins: list(originName, 2 * rowsMax),
        rows: list(stateRow, rowsMax),
        aside: list(stateRow, rowsMax),
      },
      { marks },
    ),
  ],
  'audit-ask': [
    45,
    struct<Omit<AuditAskMessage, 'kind'>>({
      id: uint32,
      by: nodeId,
      from: cursor,
      to: nullable(cursor),
      rows: uint32,
      digest: uint32,
      origins: list(originId, auditOriginsMax),
    }),
  ],
  'audit-rows': [
    46,
    extended<Omit<AuditRowsMessage, 'kind'>>(
      {
        id: uint32,
        by: nodeId,
        origins: list(originSeen, 2 * auditOriginsMax),
        rows: list(
          struct<AuditRow>({
            kind: uint16,
            key: anyText,
            at: uint(2 * auditOriginsMax),
            seq,
            term: uint(),
            timeline: uint(),
            stamp: uint(),
            hash: uint32,
            live: flag,
          }),
          rowsMax,
        ),
      },
      { seenStampS: uint32, allSeen: logsOfContext },
    ),
  ],
  'audit-same': [47, struct<Omit<AuditSameMessage, 'kind'>>({ id: uint32 })],
  'sync-done': [49, struct<Omit<SyncDoneMessage, 'kind'>>({ by: nodeId })],
  'audit-hint': [48, struct<Omit<AuditHintMessage, 'kind'>>({ by: nodeId, from: cursor })],
  'log-ask': [
    50,
    struct<Omit<LogAskMessage, 'kind'>>({ by: nodeId, origin: originId, head: seq, stamp: uint() }),
  ],
  'log-tell': [
    51,
    extended<Omit<LogTellMessage, 'kind'>>(
      { by: nodeId, origin: originId, head: seq, forked: flag },
      { wallMs, takeovers: list(uint(), takeoversMax) },
    ),
  ],
});
