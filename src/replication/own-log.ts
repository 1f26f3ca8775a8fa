import type { LogEntry, OriginId } from '../crdt/log-entry.ts';
import { headOf, type SeqRange } from '../crdt/seq-ranges.ts';
import type { ReplicatedLog } from './log.ts';
import type { HeadsMessage } from './messages.ts';
import type { OriginTable } from './origin-table.ts';
import type { Outbox } from './outbox.ts';
import { secondUs } from './stability.ts';

/**
 * How much of what one step has written is broadcast: the newest entries. Other gateways find the gap and fetch the rest, at their
 * own pace.
 */
const broadcastMax = 4096;
const broadcastRecordsMax = 512;
const broadcastBytesMax = 1 << 20;
const readBytesMax = 32 << 10;

/**
 * Watches the log that this gateway writes. When peers know more of it than the database does, the database is a
 * restored backup and the next seqs are used up: the effect `behind` says so, once for each origin.
 */
export class OwnLog {
  readonly #log: ReplicatedLog;
  readonly #origins: OriginTable;
  readonly #outbox: Outbox;
  readonly #startOrigin: OriginId;
  readonly #startHead: number;
  #startStamp: number;
  #reportedOrigin: OriginId | undefined;

  /** `startStamp`: a clock reading from before the first write of this run. */
  constructor(log: ReplicatedLog, origins: OriginTable, outbox: Outbox, startStamp: number) {
    this.#log = log;
    this.#origins = origins;
    this.#outbox = outbox;
    this.#startOrigin = log.origin;
    this.#startHead = this.#head;
    this.#startStamp = startStamp;
  }

  /** Origin, head and clock as this run began. */
  get atStart(): { readonly origin: OriginId; readonly head: number; readonly stamp: number } {
    return { origin: this.#startOrigin, head: this.#startHead, stamp: this.#startStamp };
  }

  /** A later reading that is still from before the first write of this run. */
  beginsAt(stamp: number): void {
    if (this.#log.origin === this.#startOrigin && this.#head === this.#startHead) this.#startStamp = stamp;
  }

  /** A peer knows this log up to `head`. */
  checkHead(head: number): void {
    if (head <= this.#head) return;
    this.#origins.learnHead(this.#origins.row(this.#log.origin), head);
    this.#reportBehind(head);
  }

  /** A peer has seen other entries under seqs that this run has used, up to `head` at least. */
  seqsReused(head: number): void {
    this.#reportBehind(head);
  }

  /**
   * Looks for a head of this log from before this run that is above the one that the run began with. Its entries were
   * lost with the restored backup, even if the log has grown past them since.
   */
  checkHeadsBeforeStart(heads: HeadsMessage['heads']): void {
    if (this.#log.origin !== this.#startOrigin) return;
    const startStampS = Math.floor(this.#startStamp / secondUs);
    for (const { origin, head, stampS } of heads) {
      if (origin !== this.#startOrigin || head <= this.#startHead || stampS >= startStampS) continue;
      this.#reportBehind(head);
      return;
    }
  }

  /** The newest entries of a range, oldest first: up to `broadcastMax`. */
  read(range: SeqRange): readonly LogEntry[] {
    const entries: LogEntry[] = [];
    let { to } = range;
    let [records, bytes] = [0, 0];
    while (
      to >= range.from &&
      entries.length < broadcastMax &&
      records < broadcastRecordsMax &&
      bytes < broadcastBytesMax
    ) {
      const read = this.#log.read(this.#log.origin, { from: range.from, to }, broadcastMax, readBytesMax);
      const last = read.at(-1);
      if (last === undefined) break;
      entries.push(...read);
      for (const entry of read) {
        records += entry.records.length;
        for (const { value } of entry.records) bytes += value?.length ?? 0;
      }
      to = last.seq - 1;
    }
    return entries.toReversed();
  }

  get #head(): number {
    return headOf(this.#log.originLog(this.#log.origin)?.seen ?? []);
  }

  #reportBehind(head: number): void {
    const ownOrigin = this.#log.origin;
    if (this.#reportedOrigin === ownOrigin) return;
    this.#reportedOrigin = ownOrigin;
    this.#outbox.push({ kind: 'behind', ownOrigin, head });
  }
}
