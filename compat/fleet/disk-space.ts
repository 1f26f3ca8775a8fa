import { stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { databaseFile } from '../../src/io/host/data-dir.ts';
import { diskTag, type Space } from '../../src/state/space.ts';
import type { Metrics } from '../agent/metrics.ts';
import type { SpaceStatus } from './space-status.ts';
import type { RunningFleet } from './gossip-fleet.ts';
import { isLive } from './member-status.ts';

const reserveBytesMax = 256 * 1024 * 1024;
/** A standby's leader must hear of a full disk before the reserve is used up too. So little room is sampled more often. */
const [sampleMsMin, sampleMsMax, fastestBytesPerMs] = [25, 1000, 500_000];

export interface DatabaseSize {
  readonly usedBytes: number;
  /** Pages in the file that SQLite will use again. */
  readonly freeBytes: number;
}

/** `low`: the database has 80% of what it can get, or little is left beside the reserve. */
export function judgeDisk(
  disk: { readonly bytes: number; readonly freeBytes: number },
  database: DatabaseSize,
): { readonly roomBytes: number; readonly level: 'low' | 'full' | undefined } {
  const reserve = Math.min(reserveBytesMax, disk.bytes / 10);
  // SQLite's log cannot use free pages, so they count only while some of the disk itself is free.
  const reusable = disk.freeBytes < reserve / 4 ? 0 : database.freeBytes;
  const roomBytes = disk.freeBytes + reusable - reserve;
  // Large values are refused before the last byte is used.
  if (roomBytes < reserve / 20) return { roomBytes, level: 'full' };
  return { roomBytes, level: roomBytes < Math.max(reserve, database.usedBytes / 4) ? 'low' : undefined };
}

/** Samples the disk for `space`, and tells the fleet when it gets full. Returns how to stop. */
export function watchDisk(
  { machine, loop }: RunningFleet,
  space: Space,
  dataDir: string,
  sizeOfDatabase: () => DatabaseSize,
  onError: (error: unknown) => void,
): () => void {
  space.fellowsOf = (ownerId) =>
    (machine.replica.groups.get(ownerId)?.seats ?? [])
      .filter(({ nodeId }) => nodeId !== machine.nodeId)
      .map(({ nodeId, name }) => {
        const member = machine.swim.memberById(nodeId);
        if (member?.state !== 'alive' && member?.state !== 'suspect') return { name, state: 'down' };
        return { name, state: member.facts.tags[diskTag] === 'full' ? 'full' : 'room' };
      });
  let isStopped = false;
  let sampleMs = sampleMsMax;
  const sample = async (): Promise<void> => {
    sampleMs = sampleMsMax;
    const file = await stat(join(dataDir, databaseFile));
    const { blocks, bavail, bsize } = await statfs(dataDir);
    // Some file systems report no size.
    if (isStopped || blocks === 0) return;
    const database = sizeOfDatabase();
    // New pages that are only in SQLite's log need room again at the next checkpoint.
    const dueBytes = Math.max(0, database.usedBytes + database.freeBytes - file.size);
    const disk = { bytes: blocks * bsize, freeBytes: bavail * bsize - dueBytes };
    const { roomBytes, level } = judgeDisk(disk, database);
    space.roomBytes = roomBytes;
    if (level !== 'full')
      sampleMs = Math.min(sampleMsMax, Math.max(sampleMsMin, roomBytes / fastestBytesPerMs));
    if (machine.swim.self.facts.tags[diskTag] !== level)
      loop.input({ kind: 'set-tag', name: diskTag, value: level });
  };
  const round = (): void => {
    if (isStopped) return;
    void sample()
      .catch(onError)
      .then(() => setTimeout(round, sampleMs).unref());
  };
  round();
  return () => void (isStopped = true);
}

export function spaceStatus({ port }: RunningFleet, space: Space): SpaceStatus {
  const members = port
    .members('lan')
    .filter(isLive)
    .map(({ facts }) => facts);
  return {
    LowDisks: members.flatMap(({ name, tags }) =>
      tags[diskTag] === undefined ? [] : { Name: name, Full: tags[diskTag] === 'full' },
    ),
    Quotas: space.quotas.map(({ prefix, bytesMax }) => ({
      Prefix: prefix,
      Bytes: space.usedBy(prefix),
      BytesMax: bytesMax,
    })),
  };
}

export function addSpaceMetrics(metrics: Metrics, status: () => SpaceStatus): void {
  metrics.gauges('grapevine.disk_low', () =>
    status().LowDisks.map(({ Name, Full }) => ({ labels: { node: Name }, value: Full ? 2 : 1 })),
  );
  metrics.gauges('grapevine.quota_used', () =>
    status().Quotas.map(({ Prefix, Bytes, BytesMax }) => ({
      labels: { prefix: Prefix },
      value: Bytes / BytesMax,
    })),
  );
}
