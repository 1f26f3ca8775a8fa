import { originForm } from '../../crdt/log-entry.ts';
import type { Seat } from '../../group/slot.ts';
import type { GroupCreate, GroupSeat, GroupValue } from '../../state/groups.ts';
import { refused, type Refusal } from '../../state/refusal.ts';
import { isLive, nameKey, type Member } from '../../swim/member.ts';
import { groupsProtocol } from '../protocol.ts';

// Which servers make a group, and which of them keep their seats.

/** The tag with the id under which a server takes seats. Without the tag that is its origin, which is new after a wipe too. */
export const seatTag = 'seat';
/** The tag's value at a gateway that is no server, or is about to leave. */
export const noSeat = 'none';

/** Undefined: the member takes no seat. */
function seatIdOf({ facts }: Member): string | undefined {
  const id = facts.tags[seatTag] ?? facts.origin;
  return originForm.test(id) && facts.protocolMax >= groupsProtocol ? id : undefined;
}

export interface FleetView {
  /** All members, this gateway included. */
  readonly members: readonly Member[];
  readonly groups: ReadonlyMap<string, GroupValue>;
}

export interface GroupWish extends FleetView {
  /** A new UUID. */
  readonly id: string;
  readonly name: string;
  /** Node names; the first one begins the first election. Empty: `size` servers of `region`. */
  readonly servers: readonly string[];
  readonly region: string;
  /** Default: 3. */
  readonly size?: number;
}

/** The command that creates a group, or why there can be none. */
export function planGroup(wish: GroupWish): GroupCreate | Refusal {
  const { id, name, members } = wish;
  const older = members.find(({ facts, state }) => state !== 'left' && facts.protocolMax < groupsProtocol);
  if (older !== undefined) {
    const { name: its } = older.facts;
    const next = `upgrade it or, if it is gone, run "grapevine force-leave ${its}"`;
    return refused(`${its} runs an older version, which cannot forward writes to a group: ${next}`, 409);
  }
  const servers = wish.servers.length === 0 ? chosenServers(wish) : namedServers(wish);
  if ('kind' in servers) return servers;
  const regions = [...new Set(servers.map(({ facts }) => facts.region))];
  if (regions.length > 1) {
    const why = 'every write would wait for another region';
    return refused(
      `the servers are in the regions ${regions.join(', ')}, and ${why}: name those of one`,
      400,
    );
  }
  if (servers.length !== 3 && servers.length !== 5)
    return refused(`a group has 3 or 5 servers, not ${servers.length}`, 400);
  const seats = servers.flatMap(seatOf);
  const group = { id, name, region: regions[0] ?? '', size: seats.length, seats, ballot: 0, leaderId: '' };
  return { kind: 'group-create', group };
}

function chosenServers({ region, size = 3, ...view }: GroupWish): readonly Member[] | Refusal {
  const spare = spareServers(view, region);
  if (spare.length >= size) return spare.slice(0, size);
  const has = `region ${JSON.stringify(region)} has ${spare.length} live servers outside of groups`;
  return refused(`${has}, and a group needs ${size}: start more with "server = true"`, 409);
}

function namedServers({ servers, members, groups }: GroupWish): readonly Member[] | Refusal {
  const found = new Set<Member>();
  for (const name of servers) {
    const member = members.find((each) => isLive(each) && nameKey(each.facts) === name.toLowerCase());
    if (member === undefined)
      return refused(`no live gateway has the name ${JSON.stringify(name)}: see "grapevine members"`, 404);
    if (seatIdOf(member) === undefined)
      return refused(`${name} is no server: set "server = true" there`, 400);
    const other = groupOf(groups, member);
    if (other !== undefined)
      return refused(`${name} is a server of group ${JSON.stringify(other.name)}: dissolve that first`, 409);
    found.add(member);
  }
  return [...found];
}

/** The live servers of a region that are in no group, by name. */
export function spareServers({ members, groups }: FleetView, region: string): readonly Member[] {
  return members
    .filter((member) => member.state === 'alive' && member.facts.region === region)
    .filter((member) => seatIdOf(member) !== undefined && groupOf(groups, member) === undefined)
    .toSorted((a, b) => (a.facts.name < b.facts.name ? -1 : 1));
}

function groupOf(groups: FleetView['groups'], member: Member): GroupValue | undefined {
  const id = seatIdOf(member);
  return [...groups.values()].find(
    ({ heirId, seats }) => heirId === undefined && seats.some(({ seatId }) => seatId === id),
  );
}

function seatOf(member: Member): GroupSeat[] {
  const seatId = seatIdOf(member);
  return seatId === undefined ? [] : [{ nodeId: member.facts.id, name: member.facts.name, seatId }];
}

export interface SeatsView {
  readonly group: GroupValue;
  readonly seats: readonly Seat[];
  readonly isSilent: (seat: Seat) => boolean;
  readonly member: (nodeId: string) => Member | undefined;
  readonly spares: () => readonly Member[];
}

/**
 * The seats that a leader should change to; undefined: the present ones. A failed server keeps its seat. One that leaves, was
 * removed or has lost its database gives it up, and a spare server of the region takes it.
 */
export function nextSeats({
  group,
  seats,
  isSilent,
  member,
  spares,
}: SeatsView): readonly Seat[] | undefined {
  const kept = seats.filter((seat) => {
    const server = member(seat.nodeId);
    if (server?.facts.tags[seatTag] === noSeat) return false;
    // What the leader knows of a member may be older than its seat.
    return (
      !isSilent(seat) || (server !== undefined && server.state !== 'left' && seatIdOf(server) === seat.id)
    );
  });
  const added = (kept.length < group.size ? spares() : [])
    .flatMap(seatOf)
    .filter(({ nodeId }) => !kept.some((seat) => seat.nodeId === nodeId))
    .slice(0, group.size - kept.length)
    .map(({ nodeId, seatId }) => ({ id: seatId, nodeId }));
  const isSame = kept.length === seats.length && added.length === 0;
  return isSame || kept.length === 0 ? undefined : [...kept, ...added];
}
