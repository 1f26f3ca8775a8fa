import { headOf } from '../../src/crdt/seq-ranges.ts';
import { compareVersions } from '../../src/crdt/version.ts';
import { Kind } from '../../src/state/kinds.ts';
import { lockDelayMsMax, type LockDelay } from '../../src/state/kv/lock-delays.ts';
import { hasSeveralWriters } from '../../src/state/shared-registers.ts';
import { quarantineRowsMax, type SetAside } from '../../src/state/store.ts';
import { decodeValue, encodeValue } from '../../src/state/values.ts';
import type { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import { Origins } from '../../src/node/replica/origins.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';

// Brings the data of any release into today's form, once, before a gateway reads it.
//
// Only what is local to this machine may be converted here. A replicated value that is rewritten locally would have two values
// under one version, which is a fork. Its old forms stay readable where they are decoded, until its owner writes it again.
//
// The step is recorded in `meta`, and not as a version of the schema, so that release 0.9 still opens the database.

const doneName = 'data-upgraded';

export function upgradeData(store: SqliteStore, own: OriginId, nodeId: string): void {
  if (store.getMeta(doneName) !== undefined) return;
  store.transact(() => {
    const origins = new Origins(store, own, nodeId);
    markLogs(store, origins);
    deleteIndexFloors(store);
    completeLockDelays(store);
    removeFalseForks(store, origins);
    store.setMeta(doneName, '1');
  });
}

/**
 * Releases before 0.5 collected tombstones without marking their logs (src/replication/collected.ts), and so left `marked-below`
 * behind. Any entry may then have lost a tombstone.
 */
function markLogs(store: SqliteStore, origins: Origins): void {
  if (Number(store.getMeta('marked-below') ?? 0) === Number(store.getMeta('collected-below') ?? 0)) return;
  for (const origin of origins.all()) origins.markCollected(origin, headOf(origins.seenOf(origin)));
  origins.flush();
}

/** Releases before 0.5 stored index floors with a value. As tombstones they keep their index until they are collected. */
function deleteIndexFloors(store: SqliteStore): void {
  for (const row of [...store.live(Kind.indexFloor)]) store.put({ ...row, value: null });
}

/** Releases before 0.3 stored only the end of a lock-delay, by the wall clock. The longest delay is safe in its place. */
function completeLockDelays(store: SqliteStore): void {
  const longest = encodeValue({ delayMs: lockDelayMsMax, endMs: 0 } satisfies LockDelay);
  for (const row of [...store.live(Kind.lockDelay)])
    if (row.value !== null && decodeValue<Partial<LockDelay>>(row.value).delayMs === undefined)
      store.put({ ...row, value: longest });
}

/**
 * Releases before 0.9 quarantined each tie between two rightful writers of a register as a fork. Release 0.9 gave a true fork of
 * such a register a reason of its own, to tell it from those.
 */
function removeFalseForks(store: SqliteStore, origins: Origins): void {
  const isTie = (record: SetAside): boolean => {
    if (record.why !== 'forked' || !hasSeveralWriters(record)) return false;
    const stored = store.get(record.kind, record.key);
    if (stored === undefined || compareVersions(stored, record) !== 0) return true;
    return origins.ofRow(stored)?.nodeId !== origins.get(record.origin)?.nodeId;
  };
  const all = store.setAside('quarantine', 0, quarantineRowsMax);
  const kept = all.filter((record) => !isTie(record));
  // If the table is full of ties, the records that it has dropped are taken for ties too.
  const isFullOfTies = all.length - kept.length === quarantineRowsMax;
  store.emptyQuarantine(isFullOfTies ? 0 : store.setAsideCount('quarantine').ever - all.length);
  for (const record of kept)
    store.putSetAside('quarantine', {
      ...record,
      why: record.why === 'forked-by-one-writer' ? 'forked' : record.why,
    });
}
