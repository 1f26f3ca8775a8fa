import type { OriginId, ReplicatedRecord } from '../crdt/log-entry.ts';
import { hasSeq, headOf, type SeqRanges } from '../crdt/seq-ranges.ts';
import { compareVersions } from '../crdt/version.ts';
import type { ReplicatedLog } from './log.ts';
import type { EntryBody } from './message-parts.ts';
import type { LogAskMessage } from './sync-messages.ts';

// A gateway that was restored from a backup may log new entries under seqs that it had used before. Two signs show it.

/** How many entries above the asked head are looked at: if any are older than the asker's run, the first ones are. */
const checkedMax = 64;

/**
 * The highest seq among these entries under which this replica has seen other registers or versions: the log's writer
 * has reused it. Undefined when there is none, as far as the registers that are left here tell.
 */
export function highestReusedSeq(
  log: ReplicatedLog,
  origin: OriginId,
  seen: SeqRanges,
  entries: readonly EntryBody[],
): number | undefined {
  let highest: number | undefined;
  for (const entry of entries) {
    if (entry.records.length === 0 || !hasSeq(seen, entry.seq)) continue;
    const existing = log.read(origin, { from: entry.seq, to: entry.seq }, 1, Infinity)[0];
    if (existing !== undefined && existing.seq === entry.seq && differ(log, existing.records, entry)) {
      highest = Math.max(highest ?? 0, entry.seq);
    }
  }
  return highest;
}

/**
 * Whether this replica has seen entries that the asking writer lost: with seqs above the head that its run began with,
 * and stamps from before that run. Records that Consul wrote carry its ModifyIndex as their stamp, which is
 * far below any clock reading and proves nothing.
 */
export function hasEntriesLostBy(log: ReplicatedLog, { origin, head, stamp }: LogAskMessage): boolean {
  const seenHead = headOf(log.originLog(origin)?.seen ?? []);
  if (seenHead <= head) return false;
  const range = { from: head + 1, to: Math.min(seenHead, head + checkedMax) };
  const entries = log.read(origin, range, checkedMax, Infinity);
  return entries.some(({ records }) =>
    records.some((record) => record.stamp < stamp && log.hasClockStamp(record)),
  );
}

/**
 * Whether an entry that came cannot be the one of which these records are left here. For a partial entry, only the
 * registers that both sides have can be compared. A peer of 0.9 that has only conflicts left of an entry sends
 * them as if they were all of it. So a missing register proves nothing if both sides have a record with the same stamp of
 * the writer's clock. Consul's index is no such proof: a restored gateway relays it again, beside other records.
 */
function differ(
  log: ReplicatedLog,
  existing: readonly ReplicatedRecord[],
  { records, size }: EntryBody,
): boolean {
  const stamps = new Set(records.map(({ stamp }) => stamp));
  const mayBePartial =
    size !== undefined || existing.some((ours) => stamps.has(ours.stamp) && log.hasClockStamp(ours));
  return existing.some((ours) => {
    const theirs = records.find(({ kind, key }) => kind === ours.kind && key === ours.key);
    return theirs === undefined ? !mayBePartial : compareVersions(ours, theirs) !== 0;
  });
}
