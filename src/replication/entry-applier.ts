import type { LogEntry, OriginId } from '../crdt/log-entry.ts';
import {
  addRange,
  contiguousHead,
  countSeqs,
  hasSeq,
  headOf,
  missingRanges,
  noSeqs,
  unionRanges,
  type SeqRanges,
} from '../crdt/seq-ranges.ts';
import { must } from '../kernel/assert.ts';
import type { Instant } from '../kernel/instant.ts';
import type { ReplicatedLog } from './log.ts';
import { bodyOf, type EntryBody, type OriginRanges } from './message-parts.ts';
import type { OriginTable } from './origin-table.ts';
import { bodyBytes, recordsPerStep } from './sizes.ts';
import type { ReplicationStats } from './stats.ts';
import { newlySuperseded, SupersededEntries } from './superseded.ts';
import { assertRule } from './rules.ts';

/** The entries of one origin that `ReplicatedLog.merge` deferred. */
interface Deferred {
  seqs: SeqRanges;
  /**
   * By seq, as far as there was room for them. `retryDeferred` drops the seqs of the others, which makes them missing
   * again.
   */
  readonly entries: Map<number, EntryBody>;
}

const deferredBytesMax = 8 << 20;

/** This many bytes of entries wait for a gap in their log, and are then merged in one step: half of a group's largest batch. */
const orderedBytesMax = 512 << 10;
/** Nothing waits for an older gap. No gateway may have its entries any more. */
const gapMsMax = 5000;

/** How often deferred entries are tried again when no zone changes. Entries that found no room are asked for again then. */
const retryEveryMs = 30_000;

/** What became of entries of one origin. */
export interface Applied {
  /** The row of the origin in `OriginTable`. */
  readonly row: number;
  /** The entries that were new here: merged, deferred, or superseded. They are to be forwarded. */
  readonly fresh: readonly EntryBody[];
  /** The seq up to which all entries of the origin are seen now. */
  readonly seenUpTo: number;
}

/**
 * Merges entries into the log, however they came, and keeps those that cannot be merged yet: deferred ones, until zones
 * change or time has passed, and superseded or partial ones, until what overwrote them is here. Such entries are
 * *waiting*: they are not seen, and must not be asked for.
 */
export class EntryApplier {
  readonly #log: ReplicatedLog;
  readonly #origins: OriginTable;
  readonly #stats: ReplicationStats;
  readonly #deferred = new Map<OriginId, Deferred>();
  readonly #superseded: SupersededEntries;
  /** The last gap that entries have waited for: where it ends, and when the first entry behind it came. */
  readonly #gaps = new Map<OriginId, { readonly lastSeq: number; readonly sinceMs: number }>();
  #deferredBytes = 0;
  /** Deferred entries that the present retry has not reached, the next one last. */
  #untried: { readonly origin: OriginId; readonly body: EntryBody }[] = [];
  /** When `retryDeferred` is due, on the monotonic clock. */
  retryAtMs = Infinity;

  constructor(log: ReplicatedLog, origins: OriginTable, stats: ReplicationStats) {
    this.#log = log;
    this.#origins = origins;
    this.#stats = stats;
    this.#superseded = new SupersededEntries(log);
  }

  /** When `retryDeferred` or `resolveSuperseded` has something to do. */
  get nextMs(): number {
    return Math.min(this.retryAtMs, this.#superseded.nextMs);
  }

  get deferredEntries(): number {
    let entries = 0;
    for (const { seqs } of this.#deferred.values()) entries += countSeqs(seqs);
    return entries;
  }

  /** The seqs of an origin whose entries have come and wait to be merged. */
  waitingSeqs(origin: OriginId): SeqRanges {
    const deferred = this.#deferred.get(origin)?.seqs ?? noSeqs;
    return unionRanges(deferred, this.#superseded.seqsOf(origin));
  }

  /**
   * Merges entries of an introduced origin in the order given. Superseded and partial ones wait for
   * `resolveSuperseded`. `context`: see `DotsMessage`.
   */
  apply(
    origin: OriginId,
    entries: readonly EntryBody[],
    context: readonly OriginRanges[],
    now: Instant,
  ): Applied {
    assertRule(1, origin !== this.#log.origin);
    const row = this.#origins.row(origin);
    const superseded = newlySuperseded(entries, this.#origins.seen(row), this.#superseded.seqsOf(origin));
    if (superseded.length > 0) this.addSuperseded(origin, superseded, context, now);
    const fresh = entries.filter((body) => {
      if (body.records.length === 0) return hasSeq(superseded, body.seq);
      return this.#applyOne(row, body, context, now);
    });
    return {
      row,
      fresh: fresh.length === entries.length ? entries : fresh,
      seenUpTo: this.#origins.refresh(row),
    };
  }

  /** Takes in ranges of an origin that a peer says are superseded. */
  addSuperseded(origin: OriginId, ranges: SeqRanges, context: readonly OriginRanges[], now: Instant): void {
    assertRule(1, origin !== this.#log.origin);
    this.#superseded.add(origin, ranges, context, now.monoMs);
    this.#learnHeads(context);
  }

  /**
   * Counts superseded entries as seen, and merges partial ones, where all that overwrote them has arrived by now. Returns
   * the origins concerned.
   */
  resolveSuperseded(now: Instant): readonly Applied[] {
    const resolved = this.#superseded.takeResolved(now);
    if (resolved.size === 0) return [];
    for (const [origin, { seqs, bodies }] of resolved) {
      const head = contiguousHead(unionRanges(this.#origins.seen(this.#origins.row(origin)), seqs));
      for (const body of bodies)
        this.#merge(origin, body, now, body.seq <= head && !this.#deferred.has(origin));
    }
    this.#log.adoptContext(
      new Map(
        [...resolved].map(([origin, { seqs, bodies }]) => {
          // An entry that the log deferred after all is not seen.
          const { seqs: deferred } = this.#deferred.get(origin) ?? { seqs: noSeqs };
          return [origin, bodies.length === 0 ? seqs : missingRanges(seqs, deferred)];
        }),
      ),
      now,
    );
    return [...resolved.keys()].map((origin) => this.#refreshed(origin));
  }

  /** Makes the next `retryDeferred` begin with the first entry again. */
  restartRetry(): void {
    this.#untried = [];
  }

  /** Merges some of the deferred entries again, and the next ones at `retryAtMs`. Returns the origins concerned. */
  retryDeferred(now: Instant): readonly Applied[] {
    const concerned = new Set(this.#untried.length === 0 ? this.#beginRetry() : []);
    for (let records = 0; records < recordsPerStep;) {
      const next = this.#untried.pop();
      if (next === undefined) break;
      const { origin, body } = next;
      const deferred = must(this.#deferred.get(origin));
      deferred.seqs = missingRanges(deferred.seqs, [{ from: body.seq, to: body.seq }]);
      deferred.entries.delete(body.seq);
      this.#deferredBytes -= bodyBytes(body);
      this.#applyOne(this.#origins.row(origin), body, [], now);
      concerned.add(origin);
      records += body.records.length;
    }
    for (const [origin, { seqs }] of this.#deferred) if (seqs.length === 0) this.#deferred.delete(origin);
    if (this.#untried.length > 0) this.retryAtMs = now.monoMs + 1;
    else this.retryAtMs = this.#deferred.size > 0 ? now.monoMs + retryEveryMs : Infinity;
    return [...concerned].map((origin) => this.#refreshed(origin));
  }

  /** Returns the origins that have deferred entries. */
  #beginRetry(): Iterable<OriginId> {
    for (const [origin, deferred] of this.#deferred) {
      deferred.seqs = noSeqs;
      // In the order of the log: a grant in one entry may allow the next one.
      for (const body of [...deferred.entries.values()].toSorted((a, b) => a.seq - b.seq)) {
        deferred.seqs = addRange(deferred.seqs, { from: body.seq, to: body.seq });
        this.#untried.push({ origin, body });
      }
    }
    this.#untried.reverse();
    return this.#deferred.keys();
  }

  #refreshed(origin: OriginId): Applied {
    const row = this.#origins.row(origin);
    return { row, fresh: [], seenUpTo: this.#origins.refresh(row) };
  }

  /**
   * Merges an entry with records, or keeps it until what overwrote the others of its registers is here. An entry with a grant does
   * not wait, because other entries wait for it.
   */
  #applyOne(row: number, body: EntryBody, context: readonly OriginRanges[], now: Instant): boolean {
    const origin = this.#origins.originAt(row);
    const mustWait = body.size !== undefined && !this.#log.unblocksOthers(body);
    if (hasSeq(this.#origins.seen(row), body.seq)) return this.#merge(origin, body, now);
    if (!mustWait) return this.#applyInOrder(row, body, now);
    if (hasSeq(this.#superseded.seqsOf(origin), body.seq)) return false;
    if (!this.#superseded.keep(origin, body, context, now.monoMs)) return this.#merge(origin, body, now);
    this.#learnHeads(context);
    this.#origins.learnHead(row, body.seq);
    return true;
  }

  /** Merges an entry, or keeps it until the gap before it is filled: see `ReplicatedLog.prefersOrder`. */
  #applyInOrder(row: number, body: EntryBody, now: Instant): boolean {
    const origin = this.#origins.originAt(row);
    const head = contiguousHead(this.#log.originLog(origin)?.seen ?? noSeqs);
    const mayWait =
      body.seq > head + 1 &&
      !this.#log.unblocksOthers(body) &&
      this.#log.prefersOrder?.({ origin, ...bodyOf(body) }, now) === true;
    if (!mayWait) return this.#merge(origin, body, now);
    const gap = this.#gaps.get(origin);
    if (gap === undefined || head >= gap.lastSeq)
      this.#gaps.set(origin, { lastSeq: body.seq - 1, sinceMs: now.monoMs });
    else if (now.monoMs - gap.sinceMs > gapMsMax) {
      // The order is lost by now. A copy that lags behind a burst would otherwise delay every lock anew.
      this.#gaps.set(origin, { ...gap, lastSeq: Math.max(gap.lastSeq, body.seq - 1) });
      return this.#merge(origin, body, now);
    }
    if (hasSeq(this.#superseded.seqsOf(origin), body.seq)) return false;
    const earlier = [{ origin, ranges: [{ from: 1, to: body.seq - 1 }] }];
    if (!this.#superseded.keep(origin, body, earlier, now.monoMs, orderedBytesMax))
      return this.#merge(origin, body, now);
    this.#origins.learnHead(row, body.seq);
    return true;
  }

  #learnHeads(context: readonly OriginRanges[]): void {
    for (const { origin, ranges } of context) {
      if (origin !== this.#log.origin) this.#origins.learnHead(this.#origins.row(origin), headOf(ranges));
    }
  }

  /** Returns whether the entry was new here. */
  #merge(origin: OriginId, body: EntryBody, now: Instant, isInOrder = false): boolean {
    const entry: LogEntry = { origin, ...bodyOf(body) };
    const result = this.#log.merge(entry, now, isInOrder);
    assertRule(3, hasSeq(this.#log.originLog(origin)?.seen ?? noSeqs, body.seq) === (result !== 'deferred'));
    switch (result) {
      case 'applied':
        this.#stats.applied += 1;
        return true;
      case 'seen':
        this.#stats.duplicates += 1;
        return false;
      case 'deferred':
        this.retryAtMs = Math.min(this.retryAtMs, now.monoMs + retryEveryMs);
        return this.#defer(origin, body);
    }
  }

  /** Returns whether it was not deferred before. */
  #defer(origin: OriginId, body: EntryBody): boolean {
    let deferred = this.#deferred.get(origin);
    if (deferred === undefined) {
      deferred = { seqs: noSeqs, entries: new Map() };
      this.#deferred.set(origin, deferred);
    }
    if (hasSeq(deferred.seqs, body.seq)) return false;
    this.#stats.deferred += 1;
    deferred.seqs = addRange(deferred.seqs, { from: body.seq, to: body.seq });
    this.#origins.learnHead(this.#origins.row(origin), body.seq);
    const bytes = bodyBytes(body);
    if (this.#deferredBytes + bytes <= deferredBytesMax) {
      this.#deferredBytes += bytes;
      deferred.entries.set(body.seq, body);
    }
    return true;
  }
}
