// A restore in a fleet with several owners, which the owner of the root zone leads.
//
// 1. Every owner gets the archive and verifies it. Up to here nothing has changed.
// 2. Stage by stage (src/state/restore/parts.ts), each owner restores its part. All catch up with each other before the stages
//    that depend on an earlier one, so an owner of keys knows which sessions have survived.
// 3. Before each part a register names the parts that are left, so `status` shows an interruption whoever has failed.

import { stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { copyWithoutAcls } from '../../src/io/store/sqlite/archive-copy.ts';
import { must } from '../../src/kernel/assert.ts';
import { stages, type RestorePart } from '../../src/state/restore/parts.ts';
import type { Restored } from '../../src/state/restore/restore.ts';
import { externalNodes } from '../../src/state/zones/zones.ts';
import type { RunningFleet } from '../fleet/gossip-fleet.ts';
import { zoneText } from './notes.ts';
import { carryOut, failureText, SnapshotFailure, type OpenArchive } from './open-archive.ts';
import { catchUpWithAll, OtherOwner } from './other-owner.ts';
import type { Unpacked } from './snapshots.ts';
import { expectRoom } from './work-directory.ts';

/** Why the fleet cannot restore now, as far as this gateway knows without asking. */
export function ownersProblem({ machine, port }: RunningFleet): string | undefined {
  const lent = machine.replica.zones.find((zone) => zone.lent === true);
  if (lent !== undefined)
    return `nothing was restored: ${zoneText(lent.prefix)} is migrating, and Consul owns it. Restore Consul, or use "grapevine kv undo"`;
  for (const { prefix, ownerId, owner } of port.zones()) {
    const actor = machine.swim.memberById(machine.actorOf(ownerId) ?? '')?.facts;
    const start = `nothing was restored: ${zoneText(prefix)} is owned by ${owner || ownerId}`;
    if (actor === undefined || !machine.isReachable(ownerId))
      return `${start}, which is not reachable. Start it, or take its zones over`;
  }
  return undefined;
}

/** A single owner restores everything with one command. @throws what `failureText` explains */
export async function restoreInParts(fleet: RunningFleet, unpacked: Unpacked): Promise<readonly Restored[]> {
  const { machine } = fleet;
  const problem = ownersProblem(fleet);
  if (problem !== undefined) throw new SnapshotFailure(problem);
  const parts = partsOf(fleet);
  const owners = parts[0]?.owners ?? [];
  if (owners.length <= 1) return [await (await unpacked.open()).restore()];

  const actors = new Map(owners.map((id) => [id, must(machine.actorOf(id))]));
  const others = new Map([...actors.values()].map((id) => [id, new OtherOwner(fleet, id)]));
  others.delete(machine.nodeId);
  const allCatchUp = (): Promise<unknown> =>
    Promise.all([catchUpWithAll(fleet), ...[...others.values()].map((other) => other.catchUp())]);
  const expectSameZones = (): void => {
    if (JSON.stringify(partsOf(fleet)) !== JSON.stringify(parts))
      throw new SnapshotFailure('a zone has changed its owner meanwhile');
  };
  const results: Restored[] = [];
  let left: readonly string[] = [];
  try {
    const archive = await distribute(unpacked, [...others.values()]);
    for (const [at, part] of parts.entries()) {
      if (part.stage !== parts[at - 1]?.stage) await allCatchUp();
      expectSameZones();
      const names = parts.slice(at).map((each) => `the ${each.stage} of ${machine.ownerName(each.ownerId)}`);
      await carryOut(fleet.port.propose, { kind: 'restore-progress', left: names });
      left = names;
      results.push(await (others.get(must(actors.get(part.ownerId))) ?? archive).restore(part));
    }
    return results;
  } catch (error) {
    throw new SnapshotFailure(
      left.length === 0
        ? `nothing was restored: ${failureText(error)}`
        : `the restore was interrupted (${failureText(error)}), and has not finished ${left.join(', ')}: repeat the restore`,
    );
  } finally {
    for (const other of others.values()) other.end();
  }
}

async function distribute(
  { file, archiveNode, open }: Unpacked,
  others: readonly OtherOwner[],
): Promise<OpenArchive> {
  const copy = `${file}.sent`;
  await expectRoom(dirname(file), 2 * (await stat(file)).size);
  // Opening locks the file, so the copy comes first. But opening has the better message for a file that is no archive.
  await copyWithoutAcls(file, copy).catch((error: unknown) =>
    open().then(() => Promise.reject(error as Error)),
  );
  const archive = await open();
  for (const other of others) await other.send(copy, archiveNode);
  return archive;
}

function partsOf({ machine }: RunningFleet): readonly RestorePart[] {
  // They are ordered by prefix, so the root zone is the first.
  const { zones } = machine.replica;
  const owners = [...new Set(zones.map(({ ownerId }) => ownerId))];
  const root = owners.slice(0, 1);
  const catalog = zones.find(({ prefix }) => prefix === externalNodes);
  const ownersOf = {
    catalog: catalog ? [catalog.ownerId] : root,
    sessions: owners,
    keys: owners,
    ACLs: root,
  };
  return stages.flatMap((stage) =>
    ownersOf[stage].map((ownerId) => ({
      stage,
      ownerId,
      owners,
      zones: zones.flatMap((zone) => (zone.ownerId === ownerId ? zone.prefix : [])),
    })),
  );
}
