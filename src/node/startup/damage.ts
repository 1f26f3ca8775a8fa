import { hasSeq } from '../../crdt/seq-ranges.ts';
import type { Cursor, Dot, DottedRecord } from '../../replication/log.ts';
import { Kind } from '../../state/kinds.ts';
import type { Row, Store } from '../../state/store.ts';

// A database that has lost rows is incomplete again. Until it has fetched whole state from a peer that has the entries of
// those rows, its gateway serves no data, does not vote, and gives nothing to other gateways.

const metaName = 'lost-dots';
const keysName = 'lost-keys';

/** To be called in the transaction that removes damaged rows, before the replica is opened. */
export function noteLostRows(store: Store, rows: readonly Row[], newSeatId: string): void {
  // The server may have forgotten a vote or a slot.
  if (rows.some(({ kind }) => kind === Kind.seat) && store.getMeta('seat')) store.setMeta('seat', newSeatId);
  const origins = store.origins();
  const dots = rows.flatMap(({ origin: ref, seq }): Dot[] => {
    const origin = origins.find((each) => each.ref === ref);
    return origin !== undefined && hasSeq(origin.seen, seq) ? [{ origin: origin.id, seq }] : [];
  });
  store.setMeta(metaName, JSON.stringify([...(lostDots(store) ?? []), ...dots]));
  store.setMeta(keysName, JSON.stringify([...lostKeys(store), ...rows.map(nameOf)]));
  store.setMeta('complete', '0');
}

/** See `ReplicatedLog.lostDots`. */
export function lostDots(store: Store): readonly Dot[] | undefined {
  const stored = store.getMeta(metaName);
  return stored ? (JSON.parse(stored) as Dot[]) : undefined;
}

/** Tells the damaged rows from deleted ones, among those of a peer that has missed deletions. The key itself may be what was damaged. */
export function lostRowsTest(store: Store): (row: DottedRecord) => boolean {
  const keys = new Set(lostKeys(store));
  const dots = new Set(lostDots(store)?.map(({ origin, seq }) => `${origin} ${seq}`));
  // Damage that a release before 0.5 has noted has no keys.
  return (row) =>
    keys.has(nameOf(row)) || ((row.beside === 0 || keys.size === 0) && dots.has(`${row.origin} ${row.seq}`));
}

function lostKeys(store: Store): readonly string[] {
  return JSON.parse(store.getMeta(keysName) ?? '[]') as string[];
}

function nameOf({ kind, key }: Cursor): string {
  return `${kind} ${key}`;
}

export function noteRepaired(store: Store): void {
  store.setMeta(keysName, '[]');
  store.setMeta(metaName, '');
}
