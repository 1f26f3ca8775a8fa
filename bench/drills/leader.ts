import { must } from '../../src/kernel/assert.ts';
import type { ReferenceFleet } from '../../test/support/reference/fleet.ts';
import type { Machine, Region } from '../../test/support/reference/machine.ts';

/** The leader of the region's group, also during a migration. With Consul, the leader of the region's datacenter. */
export async function leaderOf(fleet: ReferenceFleet, region: Region): Promise<Machine> {
  const asked = must(fleet.servers.find((server) => server.region === region));
  const { status, text } = await asked.api.get('/v1/grapevine/groups');
  if (status === 404) return fleet.leader(asked);
  const groups = JSON.parse(text) as { Region: string; Leader: string }[];
  return fleet.machine(must(groups.find((group) => group.Region === region)).Leader);
}
