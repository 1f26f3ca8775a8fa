import type { OriginId } from '../crdt/log-entry.ts';
import {
  addRange,
  coversRanges,
  hasSeq,
  missingRanges,
  noSeqs,
  unionRanges,
  type SeqRanges,
} from '../crdt/seq-ranges.ts';
import type { Instant } from '../kernel/instant.ts';
import type { ReplicatedLog } from './log.ts';
import { isOverwritten, type EntryBody, type OriginRanges } from './message-parts.ts';
import { bodyBytes, recordsPerStep } from './sizes.ts';

// An entry is superseded when all registers that it wrote were overwritten since, and partial when some were. Its
// sender adds the *context*: what it had seen of all logs that can have overwritten those registers.

/** After this time without the context, the entries are missing again and asked for anew. */
const waitMsMax = 5000;
/** Bytes of partial entries that are kept. Further ones are merged at once, and show in part. The value is an estimate. */
const keptBytesMax = 32 << 20;
/** More bytes of partial entries than this are resolved in steps, of this many seqs at most. */
const [atOnceBytesMax, seqsPerStep] = [32 << 10, 4096];
/** Batches per origin; what comes beyond that joins the last one. The value is an estimate. */
const batchesPerOriginMax = 8;
/** Ranges that a context tells of one log. */
const toldRangesMax = 32;

/** Whole entries are merged in one step, so each of their records counts for at least this many bytes. */
const wholeRecordBytesMin = 512;

function keptBytesOf(body: EntryBody): number {
  return Math.max(bodyBytes(body), body.size === undefined ? wholeRecordBytesMin * body.records.length : 0);
}

/** Entries of one origin that wait for the same context. */
class WaitingBatch {
  readonly origin: OriginId;
  sinceMs: number;
  seqs: SeqRanges = noSeqs;
  /** What must be seen, by origin. */
  readonly needed = new Map<OriginId, SeqRanges>();
  /** The partial ones among the entries, by seq. */
  readonly bodies = new Map<number, EntryBody>();
  bytes = 0;
  /** The size of those among them that are complete, and only wait to be merged. */
  wholeBytes = 0;

  constructor(origin: OriginId, nowMs: number) {
    this.origin = origin;
    this.sinceMs = nowMs;
  }

  add(seqs: SeqRanges): void {
    this.seqs = unionRanges(this.seqs, seqs);
  }

  remove({ seqs, bodies }: Resolved): void {
    this.seqs = missingRanges(this.seqs, seqs);
    for (const body of bodies) {
      if (!this.bodies.delete(body.seq)) continue;
      this.bytes -= keptBytesOf(body);
      if (body.size === undefined) this.wholeBytes -= keptBytesOf(body);
    }
  }

  need(context: readonly OriginRanges[]): void {
    for (const { origin, ranges } of context) {
      this.needed.set(origin, unionRanges(this.needed.get(origin) ?? noSeqs, ranges));
    }
  }

  /** Whether it needs all of this already. */
  needsAll(context: readonly OriginRanges[]): boolean {
    return context.every(({ origin, ranges }) => coversRanges(this.needed.get(origin) ?? noSeqs, ranges));
  }
}

/** Entries of one origin whose context is here. */
export interface Resolved {
  readonly seqs: SeqRanges;
  /** The partial ones among them, in the order of the log: they are to be merged. */
  readonly bodies: readonly EntryBody[];
}

/** The context to send with these entries of an origin; empty when none is superseded or partial. */
export function contextOf(
  log: ReplicatedLog,
  origin: OriginId,
  entries: readonly EntryBody[],
): readonly OriginRanges[] {
  return entries.some(isOverwritten) ? contextOfOrigins(log, [origin]) : [];
}

/**
 * The context of origins that all have superseded or partial entries: what is seen here of their logs, and of the logs
 * that may have overwritten their registers. It tells ranges, since there may be gaps that nobody can fill.
 */
export function contextOfOrigins(log: ReplicatedLog, origins: Iterable<OriginId>): readonly OriginRanges[] {
  const named = new Set<OriginId>(origins);
  for (const origin of [...named]) for (const other of log.overwriters(origin)) named.add(other);
  const context: OriginRanges[] = [];
  for (const origin of named) {
    const seen = log.originLog(origin)?.seen ?? noSeqs;
    if (seen.length > 0) context.push({ origin, ranges: bounded(seen) });
  }
  return context;
}

/**
 * Closes the oldest gaps where there are too many ranges. The receiver then waits for more than it needs, never for
 * less.
 */
function bounded(seen: SeqRanges): SeqRanges {
  if (seen.length <= toldRangesMax) return seen;
  const [first, last] = [seen[0], seen[seen.length - toldRangesMax]];
  if (first === undefined || last === undefined) return seen;
  return [{ from: first.from, to: last.to }, ...seen.slice(-toldRangesMax + 1)];
}

/**
 * Superseded and partial entries that are not counted as seen yet, because what overwrote them may still be on its way.
 *
 * If they counted at once, their registers would show the values from *before* these entries although the log looks
 * complete. A client would not read what it wrote, a consistent read would return an overwritten value, a new owner
 * would decide on it, and a transaction would show in part.
 *
 * An entry is resolved once everything in its context is seen, or belongs to entries that are resolved with it.
 */
export class SupersededEntries {
  readonly #log: ReplicatedLog;
  readonly #waiting: WaitingBatch[] = [];
  #keptBytes = 0;
  /** When `takeResolved` has a further step to do, on the monotonic clock. */
  nextMs = Infinity;

  constructor(log: ReplicatedLog) {
    this.#log = log;
  }

  /** Seqs of an origin that wait here: they are not seen, and must not be asked for. */
  seqsOf(origin: OriginId): SeqRanges {
    return seqsIn(this.#waiting, origin);
  }

  /** Adds superseded entries. */
  add(origin: OriginId, seqs: SeqRanges, context: readonly OriginRanges[], nowMs: number): void {
    this.#batchFor(origin, context, nowMs).add(seqs);
  }

  /** Keeps a partial entry, or a whole one whose context is the earlier entries of its log. False: there is no room. */
  keep(
    origin: OriginId,
    body: EntryBody,
    context: readonly OriginRanges[],
    nowMs: number,
    bytesMax = keptBytesMax,
  ): boolean {
    const bytes = keptBytesOf(body);
    if (this.#keptBytes + bytes > bytesMax) return false;
    this.#keptBytes += bytes;
    const batch = this.#batchFor(origin, context, nowMs);
    batch.add([{ from: body.seq, to: body.seq }]);
    batch.bodies.set(body.seq, body);
    batch.bytes += bytes;
    if (body.size === undefined) batch.wholeBytes += bytes;
    return true;
  }

  /**
   * Removes and returns the entries that are resolved. Entries that waited too long are removed as well, and so missing. Whole
   * ones among them count as resolved, because no peer may be left to send them again.
   */
  takeResolved(now: Instant): ReadonlyMap<OriginId, Resolved> {
    const resolved = new Map<OriginId, Resolved>();
    this.nextMs = Infinity;
    if (this.#waiting.length === 0) return resolved;
    const ready = this.#withContext(this.#waiting);
    const newest = this.#takeNewest(ready, now);
    if (newest !== undefined) return newest;
    const candidates = this.#withContext(ready.filter((batch) => !this.#isDeferred(batch)));
    const out = new Set(candidates);
    const late = this.#waiting.filter((batch) => !out.has(batch) && now.monoMs - batch.sinceMs > waitMsMax);
    for (const { origin, seqs, bodies } of [...candidates, ...late.flatMap(wholeOf)]) {
      const before = resolved.get(origin);
      resolved.set(origin, {
        seqs: unionRanges(before?.seqs ?? noSeqs, seqs),
        bodies: [...(before?.bodies ?? []), ...bodies.values()].toSorted((x, y) => x.seq - y.seq),
      });
    }
    const kept = this.#waiting.filter((batch) => !out.has(batch) && !late.includes(batch));
    this.#waiting.splice(0, this.#waiting.length, ...kept);
    this.#keptBytes = bytesIn(kept);
    return resolved;
  }

  /** Batches may need each other: begins with all, and takes out what lacks something until nothing changes. */
  #withContext(batches: readonly WaitingBatch[]): readonly WaitingBatch[] {
    const left = batches.filter((batch) => this.#hasContext(batch, batches));
    return left.length === batches.length ? left : this.#withContext(left);
  }

  /**
   * Resolves one step of many partial entries. Within one log only later entries overwrite, so the newest need no others.
   * Undefined where they are few, or of several logs, which may have overwritten each other in any order.
   */
  #takeNewest(ready: readonly WaitingBatch[], now: Instant): ReadonlyMap<OriginId, Resolved> | undefined {
    const partial = ready.filter(({ bodies }) => bodies.size > 0);
    const origin = partial[0]?.origin;
    if (origin === undefined || partialBytesIn(partial) <= atOnceBytesMax) return undefined;
    if (partial.some((batch) => batch.origin !== origin)) return undefined;
    const taken = { seqs: noSeqs, bodies: [] as EntryBody[] };
    let records = 0;
    for (const seq of newestFirst(seqsIn(ready, origin), seqsPerStep)) {
      const body = partial.find(({ bodies }) => bodies.has(seq))?.bodies.get(seq);
      if (body !== undefined) {
        if (records >= recordsPerStep || this.#log.wouldDefer({ origin, seq, records: body.records })) break;
        taken.bodies.unshift(body);
        records += body.records.length;
      }
      taken.seqs = addRange(taken.seqs, { from: seq, to: seq });
    }
    if (taken.seqs.length === 0) return undefined;
    for (const batch of ready) {
      batch.sinceMs = now.monoMs;
      if (batch.origin === origin) batch.remove(taken);
    }
    this.#keptBytes = bytesIn(this.#waiting);
    this.nextMs = now.monoMs + 1;
    return new Map([[origin, taken]]);
  }

  /**
   * The batch that needs the same context. Entries that need more get a new one, so that they delay no older ones.
   */
  #batchFor(origin: OriginId, context: readonly OriginRanges[], nowMs: number): WaitingBatch {
    const own = this.#waiting.filter((batch) => batch.origin === origin);
    const last = own.at(-1);
    if (last !== undefined && (own.length >= batchesPerOriginMax || last.needsAll(context))) {
      last.need(context);
      // As long as more of the origin comes, what is kept need not be asked for again.
      last.sinceMs = nowMs;
      return last;
    }
    const batch = new WaitingBatch(origin, nowMs);
    batch.need(context);
    this.#waiting.push(batch);
    return batch;
  }

  #hasContext({ needed }: WaitingBatch, candidates: readonly WaitingBatch[]): boolean {
    for (const [origin, ranges] of needed) {
      if (origin === this.#log.origin) continue;
      const seen = this.#log.originLog(origin)?.seen ?? noSeqs;
      if (coversRanges(seen, ranges)) continue;
      if (!coversRanges(unionRanges(seen, seqsIn(candidates, origin)), ranges)) return false;
    }
    return true;
  }

  /** Whether the log would defer one of the partial entries. */
  #isDeferred({ origin, bodies }: WaitingBatch): boolean {
    for (const { seq, records } of bodies.values()) {
      if (this.#log.wouldDefer({ origin, seq, records })) return true;
    }
    return false;
  }
}

/** The whole entries of a batch, if it has any. */
function wholeOf({
  origin,
  bodies,
}: WaitingBatch): readonly Pick<WaitingBatch, 'origin' | 'seqs' | 'bodies'>[] {
  const whole = [...bodies].filter(([, { size }]) => size === undefined);
  const seqs = whole.reduce((all, [seq]) => addRange(all, { from: seq, to: seq }), noSeqs);
  return whole.length === 0 ? [] : [{ origin, seqs, bodies: new Map(whole) }];
}

function bytesIn(batches: readonly WaitingBatch[]): number {
  return batches.reduce((sum, batch) => sum + batch.bytes, 0);
}

function partialBytesIn(batches: readonly WaitingBatch[]): number {
  return batches.reduce((sum, batch) => sum + batch.bytes - batch.wholeBytes, 0);
}

function* newestFirst(seqs: SeqRanges, count: number): Iterable<number> {
  let left = count;
  for (const { from, to } of seqs.toReversed())
    for (let seq = to; seq >= from && left-- > 0; seq--) yield seq;
}

function seqsIn(batches: readonly WaitingBatch[], origin: OriginId): SeqRanges {
  let seqs = noSeqs;
  for (const batch of batches) if (batch.origin === origin) seqs = unionRanges(seqs, batch.seqs);
  return seqs;
}

/** Seqs of the superseded ones among these entries that are neither seen nor waiting. */
export function newlySuperseded(
  entries: readonly EntryBody[],
  seen: SeqRanges,
  waiting: SeqRanges,
): SeqRanges {
  let fresh = noSeqs;
  for (const { seq, records } of entries) {
    if (records.length > 0 || hasSeq(seen, seq) || hasSeq(waiting, seq)) continue;
    fresh = addRange(fresh, { from: seq, to: seq });
  }
  return fresh;
}
