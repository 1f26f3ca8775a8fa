import type { FleetPort, GroupView, MemberView, ZoneView } from './fleet-port.ts';
import { isLive, serverAddressOf } from './member-status.ts';

// Consul has one leader and one set of voters. Its endpoints show those of the root zone or, with `grapevine.regional`, of the
// gateway's region.

type Zones = Pick<FleetPort, 'zones'>;

export function rootZone(fleet: Zones): ZoneView | undefined {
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

/** The gateway that owns the root zone, or the servers of the group that does, unless they have left. */
export function rootServers(fleet: Pick<FleetPort, 'zones' | 'members'>): readonly MemberView[] {
  const root = rootZone(fleet);
  const ids = root?.group?.seats.map(({ nodeId }) => nodeId) ?? [root?.ownerId];
  return fleet.members('lan').filter(({ facts, state }) => ids.includes(facts.id) && state !== 'left');
}

/** The gateways as Consul's endpoints show a cluster. */
export interface ShownCluster {
  /** The members that have not left. */
  readonly members: readonly MemberView[];
  /** Its servers are the voters. Without a group only the gateway that stores the writes is. */
  readonly group: GroupView | undefined;
  readonly leaderId: string | undefined;
}

export function shownCluster(fleet: FleetPort): ShownCluster {
  const { region, id } = fleet.self('lan').facts;
  const isShown = (its: string | undefined): boolean => !fleet.isRegional || its === region;
  const members = fleet
    .members('lan')
    .filter(({ state, facts }) => state !== 'left' && isShown(facts.region));
  if (isShown(rootZone(fleet)?.region))
    return { members, group: rootGroup(fleet), leaderId: rootLeaderId(fleet) };
  const near = fleet.groups.list().filter((each) => each.region === region);
  const group = near.find(({ seats }) => seats.some(({ nodeId }) => nodeId === id)) ?? near[0];
  if (group === undefined) return { members, group, leaderId: members.find(isLive)?.facts.id };
  return { members, group, leaderId: group.problem ? undefined : group.leaderId };
}

/** Returns whether a gateway is shown as a voter, by its node id. */
export function voterTest(fleet: FleetPort): (nodeId: string) => boolean {
  const { group, members, leaderId } = shownCluster(fleet);
  if (group !== undefined) return (id) => group.seats.some(({ nodeId }) => nodeId === id);
  const ownerId = rootZone(fleet)?.ownerId;
  const voterId = members.some(({ facts }) => facts.id === ownerId) ? ownerId : leaderId;
  return (id) => id === voterId;
}

/** How many voters may fail before there is no leader. */
export function failureTolerance(fleet: FleetPort): number {
  return Math.max(0, shownCluster(fleet).group?.tolerates ?? 0);
}

/** The address by which a leader is shown; empty without one. */
export function leaderAddress(fleet: FleetPort, leaderId: string | undefined): string {
  const member = fleet.members('lan').find(({ facts }) => facts.id === leaderId);
  return member === undefined || !fleet.isComplete ? '' : serverAddressOf(member);
}
