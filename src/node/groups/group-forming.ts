import { originForm } from '../../crdt/log-entry.ts';
import type { Seat } from '../../group/slot.ts';
import type { GroupCreate, GroupSeat, GroupValue } from '../../state/groups.ts';
import { refused, type Refusal } from '../../state/refusal.ts';
import { isLive, nameKey, type Member } from '../../swim/member.ts';

// Which servers make a group, and which of them keep their seats.

/** The tag with the id under which a server takes seats. Without the tag that is its origin, which is new after a wipe too. */
export const seatTag = 'seat';
/** The tag's value at a gateway that is no server, or is about to leave. */
export const noSeat = 'none';

/** Undefined: the member takes no seat. */
export function seatIdOf({ facts }: Member): string | undefined {
  const id = facts.tags[seatTag] ?? facts.origin;
  return originForm.test(id) ? id : undefined;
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
  const { id, name } = wish;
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

/** How a group replaces its servers, and how patient they are with each other. */
export interface GroupSettings {
  /** Consul's `raft_multiplier`. */
  readonly multiplier: number;
  /** Whether a spare takes the seat of a failed server. */
  readonly replacesFailed: boolean;
  /** How long that spare must have been responding to the leader. */
  readonly stableMs: number;
}

export const defaultGroupSettings: GroupSettings = { multiplier: 1, replacesFailed: true, stableMs: 10_000 };

export interface SeatsView extends GroupSettings {
  readonly size: number;
  /** The present ones. */
  readonly seats: readonly Seat[];
  readonly leaderId: string;
  readonly isSilent: (seat: Seat) => boolean;
  readonly member: (nodeId: string) => Member | undefined;
  readonly spares: readonly Seat[];
  /** See `Spares.answeringMs`. */
  readonly answeringMs: (spare: Seat) => number | undefined;
}

/** The seats that the spare servers of a region would take. */
export function spareSeats(view: FleetView, region: string): readonly Seat[] {
  return spareServers(view, region)
    .flatMap(seatOf)
    .map(({ nodeId, seatId }) => ({ id: seatId, nodeId }));
}

/**
 * The seats that a leader should change to; undefined: the present ones. A server that leaves, was removed or has lost its database
 * gives up its seat at once. A failed server keeps its seat until a spare is stable. Only spares that respond get seats.
 */
export function nextSeats(view: SeatsView): readonly Seat[] | undefined {
  const { size, seats, leaderId, isSilent, member, answeringMs } = view;
  const claimed = seats.filter((seat) => {
    const server = member(seat.nodeId);
    if (server?.facts.tags[seatTag] === noSeat) return false;
    // The leader's view of a member may be older than that member's seat.
    return (
      !isSilent(seat) || (server !== undefined && server.state !== 'left' && seatIdOf(server) === seat.id)
    );
  });
  const need = (seat: Seat): number => (seat.nodeId === leaderId ? 2 : Number(!isSilent(seat)));
  const surplus = claimed.toSorted((a, b) => need(b) - need(a)).slice(size);
  const kept = claimed.filter((seat) => !surplus.includes(seat));
  const ready = view.spares.filter(
    (spare) => answeringMs(spare) !== undefined && !kept.some(({ nodeId }) => nodeId === spare.nodeId),
  );
  const added = ready.splice(0, size - kept.length);
  const stable = ready.filter((spare) => view.replacesFailed && (answeringMs(spare) ?? 0) >= view.stableMs);
  const hasFailed = (seat: Seat): boolean => isSilent(seat) && member(seat.nodeId)?.state === 'failed';
  const next = [...kept.map((seat) => (hasFailed(seat) && stable.shift()) || seat), ...added];
  const isSame = next.length === seats.length && next.every((seat) => seats.includes(seat));
  return isSame || kept.length === 0 ? undefined : next;
}
