import {
  registersPerEntryMax,
  type LogEntry,
  type OriginId,
  type ReplicatedRecord,
} from '../../crdt/log-entry.ts';
import type { SeqRange } from '../../crdt/seq-ranges.ts';
import { isReplicated } from '../../state/kinds.ts';
import { compareCursors, type Cursor, type DottedRecord, type Page } from '../../replication/log.ts';
import type { Row, SetAside } from '../../state/store.ts';
import type { ReplicaCore } from './replica-core.ts';

/** What a row counts beside its key and value. The value is an estimate. */
const recordBytes = 64;

/** See `ReplicatedLog.read`. */
export function readEntries(
  core: ReplicaCore,
  id: OriginId,
  range: SeqRange,
  entriesMax: number,
  bytesMax: number,
): readonly LogEntry[] {
  const origin = core.origins.get(id);
  if (origin === undefined) return [];
  const remainders = readRemainders(core, origin.ref, range, entriesMax, bytesMax);
  const entries: LogEntry[] = [];
  // If reading stopped early, the entries below that point are not known to be superseded.
  const floor = remainders.isComplete ? range.from : (remainders.list.at(-1)?.seq ?? range.from);
  let next = 0;
  for (const seen of core.origins.seenOf(origin).toReversed()) {
    for (let seq = Math.min(seen.to, range.to); seq >= Math.max(seen.from, floor); seq--) {
      if (entries.length >= entriesMax) return finished(core, entries);
      while ((remainders.list[next]?.seq ?? 0) > seq) next += 1;
      const left = remainders.list[next];
      entries.push(left?.seq === seq ? { origin: id, ...left } : { origin: id, seq, records: [] });
    }
  }
  return finished(core, entries);
}

/** The registers that are left of an entry. */
interface Remainder {
  readonly seq: number;
  readonly records: ReplicatedRecord[];
  /** How many registers the entry wrote. */
  size: number;
}

interface Remainders {
  readonly list: readonly Remainder[];
  /** The list covers the whole range. */
  readonly isComplete: boolean;
}

/** What is left of the entries in a range, newest first. Entries without any register left are skipped. */
function readRemainders(
  core: ReplicaCore,
  ref: number,
  range: SeqRange,
  entriesMax: number,
  bytesMax: number,
): Remainders {
  const list: Remainder[] = [];
  let bytes = 0;
  for (const row of core.store.byDots(ref, range.from, range.to)) {
    const last = list.at(-1);
    if (last?.seq === row.seq) {
      last.records.push(sentRecordOf(core, row));
      last.size = Math.max(last.size, row.beside + 1);
    } else {
      if (list.length >= entriesMax || (list.length > 0 && bytes >= bytesMax))
        return { list, isComplete: false };
      list.push({ seq: row.seq, records: [sentRecordOf(core, row)], size: row.beside + 1 });
    }
    bytes += sizeOf(row);
  }
  return { list, isComplete: true };
}

/** Adds records that were set aside, and leaves `size` only where an entry is partial. */
function finished(core: ReplicaCore, entries: readonly LogEntry[]): readonly LogEntry[] {
  return withSetAside(core, entries).map(({ origin, seq, records, size = 0 }) => {
    const isPartial = size > records.length && records.length > 0;
    return { origin, seq, records, ...(isPartial && { size }) };
  });
}

/**
 * Adds the records that this replica has set aside. The receiver judges them itself, and may know more grants. So conflicts and
 * quarantined records reach the tables of all gateways.
 */
function withSetAside(core: ReplicaCore, entries: readonly LogEntry[]): readonly LogEntry[] {
  const first = entries[0];
  const last = entries.at(-1);
  if (first === undefined || last === undefined || !core.hasSetAside) return entries;
  const setAside = (['quarantine', 'conflicts'] as const).flatMap((table) =>
    core.store.setAsideByDots(table, first.origin, last.seq, first.seq),
  );
  if (setAside.length === 0) return entries;
  return entries.map((entry) => {
    const more = setAside.filter(({ seq, kind, key }) => seq === entry.seq && !has(entry.records, kind, key));
    if (more.length === 0) return entry;
    // Only merged rows know the size of their entry. Without one, the entry may be partial, and must be sent as such.
    const size = entry.size ?? registersPerEntryMax;
    return { ...entry, records: [...entry.records, ...more.map(recordOf)], size };
  });
}

function has(records: readonly ReplicatedRecord[], kind: number, key: string): boolean {
  return records.some((record) => record.kind === kind && record.key === key);
}

/** See `ReplicatedLog.page`. */
export function readPage(core: ReplicaCore, from: Cursor, rowsMax: number, bytesMax: number): Page {
  const rows: DottedRecord[] = [];
  let bytes = 0;
  for (const kind of core.store.kinds()) {
    if (!isReplicated(kind) || kind < from.kind) continue;
    for (let key = kind === from.kind ? from.key : ''; ;) {
      // A few at a time, since values may have half a megabyte each.
      const some = [...core.store.range(kind, key, undefined, rowsAtOnce)];
      for (const row of some) {
        key = `${row.key}\0`;
        const origin = core.origins.ofRow(row);
        // A tombstone that only this gateway has (`WriteScope.deleteWithoutLog`) is not replicated.
        if (origin === undefined) continue;
        rows.push({ ...recordOf(row), origin: origin.id, seq: row.seq, beside: row.beside });
        bytes += sizeOf(row);
        if (rows.length >= rowsMax || bytes >= bytesMax) return end(core, from, { kind, key }, rows);
      }
      if (some.length < rowsAtOnce) break;
    }
  }
  return end(core, from, undefined, rows);
}

const rowsAtOnce = 32;

function end(core: ReplicaCore, from: Cursor, to: Cursor | undefined, rows: readonly DottedRecord[]): Page {
  const page = { from, to, rows, collectedBelow: core.origins.collectedBelow };
  const conflicts = core.hasSetAside ? conflictsIn(core, from, to) : [];
  return conflicts.length === 0 ? page : { ...page, conflicts };
}

function conflictsIn(core: ReplicaCore, from: Cursor, to: Cursor | undefined): readonly DottedRecord[] {
  const { now } = core.store.setAsideCount('conflicts');
  return core.store
    .setAside('conflicts', 0, now)
    .filter((each) => compareCursors(from, each) <= 0 && (to === undefined || compareCursors(each, to) < 0))
    .map((each) => ({ ...recordOf(each), origin: each.origin, seq: each.seq, beside: 0 }));
}

export function recordOf(row: Row | SetAside): ReplicatedRecord {
  const { kind, key, value, term, timeline, stamp, born, ix } = row;
  return { kind, key, value, term, timeline, stamp, born, ix };
}

/** As `recordOf`, with the attribution of a recent write. */
export function sentRecordOf({ journal }: ReplicaCore, row: Row): ReplicatedRecord {
  return journal?.attributed(recordOf(row)) ?? recordOf(row);
}

function sizeOf(row: Row): number {
  return recordBytes + row.key.length + (row.value?.length ?? 0);
}
