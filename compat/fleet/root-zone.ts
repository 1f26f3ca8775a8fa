import type { FleetPort, GroupView, ZoneView } from './fleet-port.ts';

// Consul has one leader and one set of voters. Its endpoints show those of the root zone.

type Zones = Pick<FleetPort, 'zones'>;

function rootZone(fleet: Zones): ZoneView | undefined {
  return fleet.zones().find(({ prefix }) => prefix === '');
}

/** The group that owns the root zone, if one does. */
export function rootGroup(fleet: Zones): GroupView | undefined {
  return rootZone(fleet)?.group;
}

/** Node id of the gateway that accepts writes for the root zone: its owner, or its group's leader. Undefined if none does. */
export function rootLeaderId(fleet: Zones): string | undefined {
  const root = rootZone(fleet);
  if (root === undefined || !root.reachable || !root.ready) return undefined;
  return root.group === undefined ? root.ownerId : root.group.leaderId;
}

/** Returns whether a gateway is shown as a voter, by its node id. Without a group all are. */
export function voterTest(fleet: Zones): (nodeId: string) => boolean {
  const seats = rootGroup(fleet)?.seats;
  return (id) => seats?.some(({ nodeId }) => nodeId === id) ?? true;
}

/** How many servers may fail before the root zone accepts no writes. */
export function failureTolerance(fleet: Zones): number {
  return Math.max(0, rootGroup(fleet)?.tolerates ?? 0);
}
