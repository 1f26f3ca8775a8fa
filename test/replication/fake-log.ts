import type { LogEntry, OriginId, ReplicatedRecord } from '../../src/crdt/log-entry.ts';
import { merge } from '../../src/crdt/merge.ts';
import {
  addRange,
  hasSeq,
  headOf,
  noSeqs,
  unionRanges,
  type SeqRange,
  type SeqRanges,
} from '../../src/crdt/seq-ranges.ts';
import { must } from '../../src/kernel/assert.ts';
import type { Instant } from '../../src/kernel/instant.ts';
import { nextStamp } from '../../src/kernel/stamp.ts';
import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import type {
  Cursor,
  Dot,
  DottedRecord,
  MergeResult,
  OriginLog,
  Page,
  ReplicatedLog,
} from '../../src/replication/log.ts';

interface Log {
  readonly origin: OriginId;
  readonly nodeId: string;
  seen: SeqRanges;
  collectedSeq: number;
  /** By seq: names of the registers that are left of an entry. */
  readonly rows: Map<number, Set<string>>;
}

/** A register of this kind makes a term known: the first byte of its value. */
export const zoneKind = 6;
export const plainKind = 1;

/** A gateway's log in memory. It keeps the contract of `ReplicatedLog` without knowing what registers mean. */
export class FakeLog implements ReplicatedLog {
  origin: OriginId;
  readonly nodeId: string;
  collectedBelow = 0;
  knownTerm = 1;
  #rows = new Map<string, DottedRecord>();
  #origins = new Map<OriginId, Log>();
  #clock = 0;
  /** All rows in order; undefined after one was added or removed. */
  #sorted: DottedRecord[] | undefined;

  constructor(origin: OriginId, nodeId: string) {
    this.origin = origin;
    this.nodeId = nodeId;
    this.introduce(origin, nodeId);
  }

  *origins(): Iterable<OriginLog> {
    yield* this.#origins.values();
  }

  originLog(origin: OriginId): OriginLog | undefined {
    return this.#origins.get(origin);
  }

  overwriters(): readonly OriginId[] {
    return [];
  }

  hasClockStamp(): boolean {
    return true;
  }

  unblocksOthers(): boolean {
    return false;
  }

  introduce(origin: OriginId, nodeId: string): void {
    if (!this.#origins.has(origin)) {
      this.#origins.set(origin, { origin, nodeId, seen: noSeqs, collectedSeq: 0, rows: new Map() });
    }
  }

  get head(): number {
    return headOf(must(this.#origins.get(this.origin)).seen);
  }

  /** Logs one entry. */
  write(
    writes: readonly { readonly key: string; readonly value: Uint8Array | null; readonly kind?: number }[],
    now: Instant,
    term = this.knownTerm,
  ): LogEntry {
    const stamp = this.stampNow(now);
    const seq = this.head + 1;
    const records = writes.map(({ key, value, kind = plainKind }): ReplicatedRecord => {
      const held = this.#rows.get(`${kind} ${key}`);
      return { kind, key, value, term, timeline: 0, stamp, born: held?.born ?? stamp, ix: null };
    });
    const entry = { origin: this.origin, seq, records };
    this.#apply(must(this.#origins.get(this.origin)), entry);
    return entry;
  }

  merge(entry: LogEntry): MergeResult {
    const log = must(this.#origins.get(entry.origin), 'an origin that was not introduced');
    if (hasSeq(log.seen, entry.seq)) return 'seen';
    if (this.wouldDefer(entry)) return 'deferred';
    this.#apply(log, entry);
    return 'applied';
  }

  wouldDefer({ records }: LogEntry): boolean {
    return records.some(({ kind, term }) => kind !== zoneKind && term > this.knownTerm);
  }

  read(origin: OriginId, range: SeqRange, entriesMax: number, bytesMax: number): readonly LogEntry[] {
    const log = this.#origins.get(origin);
    if (log === undefined) return [];
    const entries: LogEntry[] = [];
    let bytes = 0;
    const to = Math.min(range.to, headOf(log.seen));
    for (let seq = to; seq >= range.from && entries.length < entriesMax; seq--) {
      if (!hasSeq(log.seen, seq)) continue;
      const records = [...(log.rows.get(seq) ?? [])].map((name) => plain(must(this.#rows.get(name))));
      for (const { key, value } of records) bytes += key.length + (value?.length ?? 0);
      if (entries.length > 0 && bytes > bytesMax) break;
      entries.push({ origin, seq, records });
    }
    return entries;
  }

  page(from: Cursor, rowsMax: number, bytesMax: number): Page {
    const sorted = this.rows();
    const rows: DottedRecord[] = [];
    let bytes = 0;
    for (let i = firstFrom(sorted, from); i < sorted.length; i++) {
      const row = sorted[i] as DottedRecord;
      rows.push(row);
      bytes += row.key.length + (row.value?.length ?? 0);
      if (rows.length >= rowsMax || bytes >= bytesMax) {
        return {
          from,
          to: { kind: row.kind, key: `${row.key}\0` },
          rows,
          collectedBelow: this.collectedBelow,
        };
      }
    }
    return { from, to: undefined, rows, collectedBelow: this.collectedBelow };
  }

  join(page: Page, context: ReadonlyMap<OriginId, SeqRanges>): number {
    let changed = 0;
    const theirs = new Set<string>();
    for (const row of page.rows) {
      theirs.add(nameOf(row));
      const log = must(this.#origins.get(row.origin), 'a row of an origin that was not introduced');
      const held = this.#rows.get(nameOf(row));
      const collected = held === undefined && row.stamp < this.collectedBelow && hasSeq(log.seen, row.seq);
      if (!collected || page.hasSeenCollected === true) changed += Number(this.#keep(log, row.seq, row));
    }
    for (const row of this.rows()) {
      if (compare(row, page.from) < 0 || (page.to !== undefined && compare(row, page.to) >= 0)) continue;
      if (theirs.has(nameOf(row)) || row.stamp >= (page.collectedBelow ?? 0)) continue;
      if (!hasSeq(context.get(row.origin) ?? noSeqs, row.seq)) continue;
      this.#drop(row);
      changed += 1;
    }
    return changed;
  }

  adoptContext(context: ReadonlyMap<OriginId, SeqRanges>): void {
    for (const [origin, seen] of context) {
      const log = must(this.#origins.get(origin), 'a context of an origin that was not introduced');
      log.seen = unionRanges(log.seen, seen);
    }
  }

  stampNow(now: Instant): number {
    this.#clock = nextStamp(this.#clock, now.wallUs);
    return this.#clock;
  }

  /** All registers in order, tombstones included. */
  rows(): readonly DottedRecord[] {
    this.#sorted ??= [...this.#rows.values()].toSorted(compare);
    return this.#sorted;
  }

  get(key: string, kind = plainKind): DottedRecord | undefined {
    return this.#rows.get(`${kind} ${key}`);
  }

  /** The live registers by name, as all replicas must have them. */
  state(): ReadonlyMap<string, string> {
    const live = this.rows().filter(({ value }) => value !== null);
    return new Map(
      live.map((row) => [nameOf(row), `${row.stamp} ${Buffer.from(row.value ?? []).toString('hex')}`]),
    );
  }

  collect(below: number): void {
    const old = this.rows().filter((row) => row.value === null && row.stamp < below);
    for (const row of old) this.#drop(row);
    this.adoptCollected(below, old);
  }

  adoptCollected(below: number, marks: readonly Dot[]): void {
    this.collectedBelow = Math.max(this.collectedBelow, below);
    for (const { origin, seq } of marks) {
      const log = must(this.#origins.get(origin));
      log.collectedSeq = Math.max(log.collectedSeq, seq);
    }
  }

  /** Removes a register without logging it, as damage does. */
  lose(key: string): void {
    this.#drop(must(this.#rows.get(`${plainKind} ${key}`)));
  }

  /** A copy that changes independently, as a backup does. */
  copy(): FakeLog {
    const copy = new FakeLog(this.origin, this.nodeId);
    copy.#rows = new Map(this.#rows);
    copy.#origins = new Map(
      [...this.#origins].map(([origin, log]) => [
        origin,
        { ...log, rows: new Map([...log.rows].map(([seq, names]) => [seq, new Set(names)])) },
      ]),
    );
    copy.#clock = this.#clock;
    copy.collectedBelow = this.collectedBelow;
    copy.knownTerm = this.knownTerm;
    return copy;
  }

  #apply(log: Log, { seq, records }: LogEntry): void {
    for (const record of records) {
      this.#keep(log, seq, record);
      if (record.kind === zoneKind) this.knownTerm = Math.max(this.knownTerm, record.value?.[0] ?? 0);
    }
    log.seen = addRange(log.seen, { from: seq, to: seq });
  }

  #keep(log: Log, seq: number, record: ReplicatedRecord): boolean {
    this.#clock = Math.max(this.#clock, record.stamp);
    const held = this.#rows.get(nameOf(record));
    const outcome = merge(held, record);
    if (outcome.kind !== 'apply' && !(outcome.kind === 'conflict' && outcome.incomingWins)) return false;
    if (held !== undefined) this.#drop(held);
    this.#sorted = undefined;
    this.#rows.set(nameOf(record), { ...plain(record), origin: log.origin, seq, beside: 0 });
    let names = log.rows.get(seq);
    if (names === undefined) log.rows.set(seq, (names = new Set()));
    names.add(nameOf(record));
    return true;
  }

  #drop(row: DottedRecord): void {
    this.#sorted = undefined;
    this.#rows.delete(nameOf(row));
    const { rows } = must(this.#origins.get(row.origin));
    const names = rows.get(row.seq);
    names?.delete(nameOf(row));
    if (names?.size === 0) rows.delete(row.seq);
  }
}

function nameOf({ kind, key }: { readonly kind: number; readonly key: string }): string {
  return `${kind} ${key}`;
}

/** Index of the first row that is not below. */
function firstFrom(rows: readonly Cursor[], from: Cursor): number {
  let low = 0;
  for (let high = rows.length; low < high;) {
    const middle = (low + high) >> 1;
    if (compare(rows[middle] as Cursor, from) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

function compare(a: Cursor, b: Cursor): number {
  return a.kind - b.kind || compareUtf8(a.key, b.key);
}

function plain({ kind, key, value, term, timeline, stamp, born, ix }: ReplicatedRecord): ReplicatedRecord {
  return { kind, key, value, term, timeline, stamp, born, ix };
}
