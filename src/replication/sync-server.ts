import { vectorFields } from '../kernel/last-release.ts';
import { headOf, type SeqRange, type SeqRanges } from '../crdt/seq-ranges.ts';
import { must } from '../kernel/assert.ts';
import type { Instant } from '../kernel/instant.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import { includesCollected, marksOf } from './collected.ts';
import { hashText } from './hash.ts';
import type { DottedRecord, OriginLog, Page, ReplicatedLog } from './log.ts';
import { bodyOf, isOverwritten, type EntryBody, type OriginName, type OriginSeen } from './message-parts.ts';
import { entriesPerMessageMax, originsMax, rangesMax, rowsMax } from './messages.ts';
import { bucketOf, type OriginTable } from './origin-table.ts';
import type { Outbox } from './outbox.ts';
import { bodyBytes, packetBytes, recordBytes, recordsPerStep } from './sizes.ts';
import { StatePages } from './state-pages.ts';
import { contextOfOrigins } from './superseded.ts';
import type {
  StatePageMessage,
  StatePullMessage,
  SyncGroup,
  SyncOpenMessage,
  SyncPullMessage,
  StateRow,
} from './sync-messages.ts';

/** How many peers are served at once (as in Corrosion), and how long a silent one keeps its slot. */
const servedMax = 3;
const idleMs = 3000;
const pageBytesMax = 48 * 1024;
/** Deletions are so small that a full page of them would delay the requests of the gateway that merges it. */
const pageRecordsMax = 2 * recordsPerStep;
const queuedBytesMax = 512 * 1024;
const busyRetryMs = 80;

/** When a peer may try again while this gateway lacks the state itself. */
const incompleteRetryMs = 100;

/**
 * Responds to the syncs and state transfers of peers. The peers keep their progress; this side only limits how many there
 * are.
 */
export class SyncServer {
  readonly #log: ReplicatedLog;
  readonly #origins: OriginTable;
  readonly #outbox: Outbox;
  readonly #isComplete: () => boolean;
  /** The peers that are served (node ids), and when each asked last. */
  readonly #served = new Map<string, { readonly atMs: number; readonly pages: StatePages }>();
  /** Peers that were refused entries, until their next sync, whose marks make them fetch whole state. */
  readonly #needWholeState = new Set<string>();

  constructor(log: ReplicatedLog, origins: OriginTable, outbox: Outbox, isComplete: () => boolean) {
    this.#log = log;
    this.#origins = origins;
    this.#outbox = outbox;
    this.#isComplete = isComplete;
  }

  get serving(): number {
    return this.#served.size;
  }

  open(message: SyncOpenMessage, from: Endpoint, now: Instant): void {
    const { id } = message;
    // A newcomer would take what is here for everything.
    if (!this.#isComplete())
      return this.#outbox.sendNow(from, 'packet', { kind: 'sync-busy', id, retryMs: incompleteRetryMs });
    const buckets = this.#origins.differingBuckets(message.digests);
    if (buckets.length === 0) {
      this.#outbox.sendNow(from, 'packet', { kind: 'sync-same', id });
      return;
    }
    if (!this.#admit(message.by, id, from, now.monoMs)) return;
    this.#needWholeState.delete(message.by);
    const wanted = new Set(buckets);
    const seen: OriginSeen[] = [];
    const logs: OriginLog[] = [];
    let bytes = 80;
    for (const log of this.#log.origins()) {
      if (log.seen.length === 0 || !wanted.has(bucketOf(hashText(log.origin)))) continue;
      if (seen.length >= originsMax) break;
      // Where there are too many ranges, the peer learns the newest, and asks for the others next time.
      const told = log.seen.length > rangesMax ? log.seen.slice(-rangesMax) : log.seen;
      seen.push({ origin: log.origin, nodeId: log.nodeId, seen: told });
      logs.push(log);
      bytes += (log.collectedSeq > 0 ? 68 : 40) + 11 * told.length;
    }
    this.#outbox.send(
      'resync',
      {
        kind: 'send',
        to: from,
        channel: bytes > packetBytes ? 'stream' : 'packet',
        bulk: false,
        message: {
          kind: 'sync-vector',
          id,
          by: this.#log.nodeId,
          ...vectorFields,
          buckets,
          seen,
          marks: marksOf(logs),
        },
      },
      bytes,
      now.monoMs,
    );
  }

  pull(message: SyncPullMessage, from: Endpoint, now: Instant): void {
    if (!this.#admit(message.by, message.id, from, now.monoMs)) return;
    const groups: SyncGroup[] = [];
    let bytes = 0;
    let entries = 0;
    let records = 0;
    let whole = true;
    for (const { origin, ranges } of message.items) {
      const existing = this.#log.originLog(origin);
      if (existing === undefined) continue;
      if (includesCollected(existing, ranges)) {
        this.#offerWholeState(message.by, from);
        continue;
      }
      const bodies: EntryBody[] = [];
      const superseded: SeqRange[] = [];
      const head = headOf(existing.seen);
      for (const range of ranges.toReversed()) {
        const to = Math.min(range.to, head);
        if (to < range.from) continue;
        if (entries >= entriesPerMessageMax || bytes >= pageBytesMax || records >= pageRecordsMax) {
          whole = false;
          break;
        }
        const read = this.#log.read(
          origin,
          { from: range.from, to },
          entriesPerMessageMax - entries,
          pageBytesMax - bytes,
        );
        let last: (typeof read)[number] | undefined;
        for (const entry of read) {
          if (records >= pageRecordsMax) break;
          last = entry;
          entries += 1;
          records += entry.records.length;
          const isLeft = entry.records.length > 0;
          if (isLeft) bodies.push(bodyOf(entry));
          else addNewestFirst(superseded, entry.seq);
          bytes += isLeft ? bodyBytes(entry) : 2;
        }
        // The log decides how much it reads, so what it left out is looked up instead of calculated.
        if (last !== undefined && hasBelow(existing.seen, range.from, last.seq)) {
          whole = false;
          break;
        }
      }
      if (bodies.length + superseded.length > 0) {
        groups.push({ origin, nodeId: existing.nodeId, superseded: superseded.toReversed(), dots: bodies });
      }
    }
    const overwritten = groups.flatMap(({ origin, superseded, dots: bodies }) =>
      superseded.length > 0 || bodies.some(isOverwritten) ? [origin] : [],
    );
    const context = overwritten.length > 0 ? contextOfOrigins(this.#log, overwritten) : [];
    // The answer to a probe must not overtake the pages before it.
    const small = message.items.length > 0 && bytes + 40 * (groups.length + context.length + 1) < packetBytes;
    this.#outbox.send(
      'resync',
      {
        kind: 'send',
        to: from,
        channel: small ? 'packet' : 'stream',
        bulk: true,
        message: { kind: 'sync-page', id: message.id, whole, groups, context },
      },
      bytes,
      now.monoMs,
    );
  }

  statePull(message: StatePullMessage, from: Endpoint, now: Instant): void {
    if (!this.#admit(message.by, message.id, from, now.monoMs)) return;
    for (const page of must(this.#served.get(message.by)).pages.after(message.id, message.from)) {
      const { reply, bytes } = packPage(message.id, page, this.#log);
      const effect = { kind: 'send', to: from, channel: 'stream', bulk: true, message: reply } as const;
      this.#outbox.send('resync', effect, bytes, now.monoMs);
    }
  }

  #offerWholeState(peerId: string, to: Endpoint): void {
    if (this.#needWholeState.has(peerId)) return;
    this.#needWholeState.add(peerId);
    const by = this.#log.nodeId;
    this.#outbox.sendNow(to, 'packet', { kind: 'sync-hint', by, digest: this.#origins.digest, root: by });
  }

  /** Whether a peer may be served now; tells it when to try again where not. */
  #admit(by: string, id: number, from: Endpoint, nowMs: number): boolean {
    if (!this.#served.has(by) && this.#served.size >= servedMax) {
      for (const [peer, { atMs }] of this.#served) if (nowMs - atMs > idleMs) this.#served.delete(peer);
    }
    const full = !this.#served.has(by) && this.#served.size >= servedMax;
    if (full || this.#outbox.queued('resync').bytes > queuedBytesMax) {
      const retryMs = busyRetryMs + Math.ceil(this.#outbox.delayMs('resync'));
      this.#outbox.sendNow(from, 'packet', { kind: 'sync-busy', id, retryMs });
      return false;
    }
    this.#served.set(by, { atMs: nowMs, pages: this.#served.get(by)?.pages ?? new StatePages(this.#log) });
    return true;
  }

  /** A peer has all that it asked for, and frees its slot. */
  release(by: string): void {
    this.#served.delete(by);
  }
}

/** Whether a seq from `from` up to, not including, `end` was seen. */
function hasBelow(seen: SeqRanges, from: number, end: number): boolean {
  return from < end && seen.some((range) => range.from < end && range.to >= from);
}

/** Adds the next lower seq to ranges that are ordered from the highest down. */
function addNewestFirst(ranges: SeqRange[], seq: number): void {
  const last = ranges.at(-1);
  if (last !== undefined && last.from === seq + 1) ranges[ranges.length - 1] = { from: seq, to: last.to };
  else ranges.push({ from: seq, to: seq });
}

function packPage(
  id: number,
  page: Page,
  log: ReplicatedLog,
): { readonly reply: StatePageMessage; readonly bytes: number } {
  const positions = new Map<string, number>();
  const origins: OriginName[] = [];
  let bytes = 60;
  const pack = ({ origin, ...row }: DottedRecord): StateRow => {
    let at = positions.get(origin);
    if (at === undefined) {
      at = origins.length;
      positions.set(origin, at);
      origins.push({ origin, nodeId: log.originLog(origin)?.nodeId ?? '' });
      bytes += 40;
    }
    bytes += recordBytes(row) + 8;
    return { ...row, at };
  };
  const rows = page.rows.map(pack);
  const aside = (page.conflicts ?? []).slice(0, rowsMax).map(pack);
  const { from, to, collectedBelow = 0 } = page;
  const marks = to === undefined ? marksOf(log.origins()) : undefined;
  const reply = {
    kind: 'state-page',
    id,
    from,
    to: to ?? null,
    collectedBelow,
    origins,
    rows,
    aside,
    ...(marks !== undefined && marks.length <= originsMax && { marks }),
  } as const;
  return { reply, bytes };
}
