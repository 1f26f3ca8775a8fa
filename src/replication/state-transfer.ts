import type { OriginId } from '../crdt/log-entry.ts';
import { headOf, missingRanges, noSeqs, type SeqRange, type SeqRanges } from '../crdt/seq-ranges.ts';
import type { Instant } from '../kernel/instant.ts';
import { hasSeenCollected } from './collected.ts';
import {
  compareCursors,
  seenOfAll,
  startCursor,
  type Cursor,
  type DottedRecord,
  type Page,
  type ReplicatedLog,
} from './log.ts';
import { recordsPerStep } from './sizes.ts';
import type { StatePageMessage, StateRow } from './sync-messages.ts';

const sliceBytesMax = 1024 * 1024;

/** The page as the log takes it; undefined when a row points past the message's table of origins. */
export function unpackPage(message: StatePageMessage): Page | undefined {
  const rows = unpackRows(message, message.rows);
  const conflicts = unpackRows(message, message.aside);
  if (rows === undefined || conflicts === undefined) return undefined;
  const { from, to, collectedBelow, marks } = message;
  return { from, to: to ?? undefined, rows, collectedBelow, conflicts, ...(marks && { marks }) };
}

function unpackRows(
  { origins }: StatePageMessage,
  packed: readonly StateRow[],
): readonly DottedRecord[] | undefined {
  const rows: DottedRecord[] = [];
  for (const { at, ...row } of packed) {
    const name = origins[at];
    if (name === undefined) return undefined;
    rows.push({ ...row, origin: name.origin });
  }
  return rows;
}

/**
 * Takes over a peer's whole state, page by page. The context is what the peer had seen before it read the first page.
 * Everything in it shows in the pages that follow, so one context is right for all of them. Entries that reach the peer
 * during the transfer are fetched again later.
 */
export class StateTransfer {
  readonly #log: ReplicatedLog;
  readonly #context: ReadonlyMap<OriginId, SeqRanges>;
  /** The entries of the context that were missing here at the start. */
  readonly #missing = new Map<OriginId, SeqRanges>();
  /** Where the next page begins. */
  next: Cursor = startCursor;
  /** How often the next page was asked for. */
  tries = 0;
  /** The last page has come. */
  hasAll = false;
  /** When the next slice is joined, if one waits: in another step. */
  nextSliceMs = 0;
  /** What has come and is not joined yet, in order. */
  readonly #pages: Page[] = [];
  #collectedBelow = 0;
  #marks: StatePageMessage['marks'];

  constructor(log: ReplicatedLog, context: ReadonlyMap<OriginId, SeqRanges>) {
    this.#log = log;
    this.#context = context;
    const here = seenOfAll(log);
    for (const [origin, seen] of context) {
      const missing = missingRanges(seen, here.get(origin) ?? noSeqs);
      if (missing.length > 0 && origin !== log.origin) this.#missing.set(origin, missing);
    }
  }

  /** How many pages wait for `joinSlice`. */
  get backlog(): number {
    return this.#pages.length;
  }

  /** Takes the next page; returns false for any other one. */
  take(message: StatePageMessage): boolean {
    const page = unpackPage(message);
    if (this.hasAll || page === undefined || compareCursors(page.from, this.next) !== 0) return false;
    for (const { origin, nodeId } of message.origins) this.#log.introduce(origin, nodeId);
    const repairs = this.#log.lostDots !== undefined;
    this.#pages.push({ ...page, hasSeenCollected: repairs && hasSeenCollected(this.#log, this.#context) });
    this.#marks = message.marks;
    this.#collectedBelow = Math.max(this.#collectedBelow, message.collectedBelow);
    this.tries = 0;
    if (page.to === undefined) this.hasAll = true;
    else this.next = page.to;
    return true;
  }

  /** Joins as much of the first page as has few rows on both sides: a page may prove a whole tree here to be deleted. */
  joinSlice(now: Instant): void {
    this.nextSliceMs = now.monoMs + 1;
    const page = this.#pages.shift();
    if (page === undefined) return;
    const here = this.#log.page(page.from, 2 * recordsPerStep, sliceBytesMax);
    const to = earliest([page.to, page.rows[recordsPerStep], here.to]);
    if (to === undefined || to === page.to) {
      this.#log.join(page, this.#context, now);
      return;
    }
    const rows = page.rows.filter((row) => compareCursors(row, to) < 0);
    this.#log.join({ ...page, to, rows, conflicts: [] }, this.#context, now);
    this.#pages.unshift({ ...page, from: to, rows: page.rows.slice(rows.length) });
  }

  /**
   * Whether an old entry has come another way meanwhile. The page that proves its register to be deleted may have been joined
   * before it, so the transfer must be repeated.
   */
  get isOvertaken(): boolean {
    const log = this.#log;
    return [...this.#missing].some(([origin, missing]) => {
      const come = missingRanges(missing, missingRanges(missing, log.originLog(origin)?.seen ?? noSeqs));
      return come.some((range) => this.#hasOldRecord(origin, range));
    });
  }

  #hasOldRecord(origin: OriginId, range: SeqRange): boolean {
    const log = this.#log;
    for (let { to } = range; to >= range.from;) {
      const entries = log.read(origin, { ...range, to }, recordsPerStep, sliceBytesMax);
      const records = entries.flatMap((entry) => entry.records);
      if (records.some((record) => record.stamp < this.#collectedBelow && log.hasClockStamp(record)))
        return true;
      to = (entries.at(-1)?.seq ?? 0) - 1;
    }
    return false;
  }

  /** Counts as seen all that the peer had seen; returns the origins concerned. */
  finish(now: Instant): Iterable<OriginId> {
    // Not of this gateway's own log: entries above its head, which only the peer knows, were not written by this run.
    const foreign = new Map(this.#context);
    foreign.delete(this.#log.origin);
    this.#log.adoptContext(foreign, now);
    const told = new Map(this.#marks?.map(({ origin, seq }) => [origin, seq]));
    // A peer that tells no marks may have collected a tombstone of any entry.
    const untold = this.#marks === undefined && this.#collectedBelow > 0 ? Infinity : 0;
    const marks = [...this.#missing].map(([origin, missing]) => ({
      origin,
      seq: Math.min(told.get(origin) ?? untold, headOf(missing)),
    }));
    this.#log.adoptCollected(this.#collectedBelow, marks);
    return foreign.keys();
  }
}

/** Undefined stands for the end of all. Among equal cursors it returns the first. */
function earliest(cursors: readonly (Cursor | undefined)[]): Cursor | undefined {
  return cursors.filter((cursor) => cursor !== undefined).toSorted(compareCursors)[0];
}
