import { must } from '../kernel/assert.ts';
import { bytesEqual } from '../kernel/codec.ts';
import type { OriginId } from '../crdt/log-entry.ts';
import { suffixCount, seatSuffixCount } from '../kernel/stamp.ts';
import { creatorTerm, Kind } from './kinds.ts';
import { refused, type Refusal } from './refusal.ts';
import type { ReadView } from './store.ts';
import { decodeValue, encodeValue } from './values.ts';
import type { WriteScope } from './write-scope.ts';
import { grantOnward, type GrantContext } from './zones/commands.ts';

/** A server of a group. */
export interface GroupSeat {
  readonly nodeId: string;
  readonly name: string;
  /** Names the server's database: see `Seat`. */
  readonly seatId: string;
  /** The index suffix of this server (see `freshIndex`), under its stored name. If omitted: its position among the seats. */
  readonly lane?: number;
}

/** The register of a group: servers of one region that the fleet sees as one writer. Its leader keeps the register up to date. */
export interface GroupValue {
  /** A UUID. It stands wherever a node id does: as the owner of a zone, and as the writer of a log. */
  readonly id: string;
  readonly name: string;
  readonly region: string;
  /** How many seats it has while the region has enough servers. */
  readonly size: number;
  readonly seats: readonly GroupSeat[];
  /** The last ballot whose leader has served; 0 before the first one. */
  readonly ballot: number;
  /** Node id of that leader; empty before the first one. */
  readonly leaderId: string;
  /** Set from the first part of a restore until its last one: the ballot in which it began. */
  readonly restoreBallot?: number;
  /** The group's latest write of keys that took several batches. */
  readonly unfinished?: Unfinished;
  /** Set if servers that had joined formed the group without a command: the fleet's time then. */
  readonly formedMs?: number;
  /** Set once the group is dissolved: node id of the gateway that has its sessions. */
  readonly heirId?: string;
}

/** Creates a group without zones. Its first seat begins the first election. */
export interface GroupCreate {
  readonly kind: 'group-create';
  readonly group: GroupValue;
}

/** Gives all zones and sessions of a group to one gateway, and ends the group. */
export interface GroupDissolve {
  readonly kind: 'group-dissolve';
  readonly id: string;
  readonly toNodeId: string;
}

/** Sets how many seats a group has. Its leader then adds spares, or takes seats away. */
export interface GroupResize {
  readonly kind: 'group-resize';
  readonly id: string;
  readonly size: number;
}

export type GroupCommand = GroupCreate | GroupDissolve | GroupResize;

/** The keys that readers must not see yet: see compat/fleet/unfinished-writes.ts. */
export interface Unfinished {
  /** Without `endSeq`, the mark counts only in this ballot. The next leader sets it again if it continues the write. */
  readonly ballot: number;
  /** Set in the last batch. That entry may overtake others, so the write is whole where the log has no gap up to this seq. */
  readonly endSeq?: number;
  /** Trees that are being deleted, and the other keys of their transaction. */
  readonly prefixes: readonly string[];
  readonly keys: readonly string[];
  /** Ended sessions whose locks are being released. */
  readonly sessions: readonly string[];
  /** Set by a restore that also changes the catalog, sessions or ACLs. */
  readonly catalog?: true;
}

export type UnfinishedKeys = Omit<Unfinished, 'ballot' | 'endSeq'>;

export function joinUnfinished(marks: readonly Partial<UnfinishedKeys>[]): UnfinishedKeys {
  const all = (field: 'prefixes' | 'keys' | 'sessions'): string[] => [
    ...new Set(marks.flatMap((mark) => mark[field] ?? [])),
  ];
  const catalog = marks.some((mark) => mark.catalog);
  return {
    prefixes: all('prefixes'),
    keys: all('keys'),
    sessions: all('sessions'),
    ...(catalog && { catalog }),
  };
}

export function isEmptyMark({ prefixes, sessions, catalog }: UnfinishedKeys): boolean {
  return prefixes.length + sessions.length === 0 && catalog === undefined;
}

/** The origin of a group's log. It never changes, since a majority knows the log's head. */
export function groupOrigin(id: string): OriginId {
  return id.replaceAll('-', '') as OriginId;
}

/** All groups by id, dissolved ones included. */
export function readGroups(view: ReadView): ReadonlyMap<string, GroupValue> {
  const groups = new Map<string, GroupValue>();
  for (const { key, value } of view.range(Kind.group, '', undefined))
    if (value !== null) groups.set(key, decodeValue<GroupValue>(value));
  return groups;
}

/** The index suffix of a gateway's fresh indexes: that of its seat, or else one that follows from its id. */
export function indexSuffixOf(groups: ReadonlyMap<string, GroupValue>, nodeId: string): number {
  for (const { seats, heirId } of groups.values()) {
    const at = seats.findIndex((seat) => seat.nodeId === nodeId);
    if (at >= 0 && heirId === undefined) return seats[at]?.lane ?? at;
  }
  return seatSuffixCount + ((nodeId.codePointAt(nodeId.length - 1) ?? 0) % (suffixCount - seatSuffixCount));
}

/**
 * The next seats of a group with their index suffixes. A server that stays keeps its index suffix, and a new one gets the first
 * that is free.
 */
export function withIndexSuffixes(
  seats: readonly GroupSeat[],
  before: readonly GroupSeat[],
): readonly GroupSeat[] {
  const existing = new Map(before.map(({ nodeId, lane }, at) => [nodeId, lane ?? at]));
  const taken = new Set(seats.map(({ nodeId }) => existing.get(nodeId)));
  const free = Array.from({ length: seatSuffixCount }, (_, at) => at).filter((suffix) => !taken.has(suffix));
  return seats.map((seat) => ({ ...seat, lane: existing.get(seat.nodeId) ?? free.shift() ?? 0 }));
}

/** A dissolved group stays so, whatever a leader writes that has not heard of it. */
export function putGroup(scope: WriteScope, group: GroupValue): void {
  const term = group.heirId === undefined ? creatorTerm : creatorTerm + 1;
  scope.putWithTerm(Kind.group, group.id, encodeValue(group), term);
}

export function applyGroupCommand(
  scope: WriteScope,
  context: GrantContext,
  command: GroupCommand,
): { readonly kind: 'catalog' } | Refusal {
  const groups = readGroups(scope.view);
  if (command.kind === 'group-create') {
    const { id, name } = command.group;
    const isTaken = [...groups.values()].some((each) => each.name === name && each.heirId === undefined);
    if (isTaken || groups.has(id))
      return refused(`there is a group ${JSON.stringify(name)} already: choose another name`, 409);
    putGroup(scope, command.group);
    return { kind: 'catalog' };
  }
  const group = groups.get(command.id);
  if (group === undefined || group.heirId !== undefined) return refused('there is no such group', 404);
  if (command.kind === 'group-resize') {
    if (command.size !== group.size) putGroup(scope, { ...group, size: command.size });
    return { kind: 'catalog' };
  }
  const { zones } = context;
  const owned = zones.list.flatMap(
    ({ prefix, ownerId }) => (ownerId === group.id && zones.get(prefix)) || [],
  );
  return scope.attempt<{ readonly kind: 'catalog' } | Refusal>(() => {
    for (const zone of owned) {
      const outcome = grantOnward(
        scope,
        context,
        zone,
        command.toNodeId,
        `group ${group.name} was dissolved`,
      );
      if (outcome.kind !== 'zone') return { keep: false, value: outcome };
    }
    putGroup(scope, { ...group, heirId: command.toNodeId });
    return { keep: true, value: { kind: 'catalog' } };
  });
}

/** Sets the mark in the register of the scope's group. An empty mark ends the one before. */
export function markUnfinished(scope: WriteScope, mark: UnfinishedKeys): void {
  const existing = must(scope.view.get(Kind.group, scope.groupId ?? '')?.value);
  const group = decodeValue<GroupValue>(existing);
  const unfinished = isEmptyMark(mark)
    ? group.unfinished && { endSeq: scope.nextSeq, ...group.unfinished }
    : { ...mark, ballot: group.ballot };
  if (unfinished !== undefined && !bytesEqual(existing, encodeValue({ ...group, unfinished })))
    putGroup(scope, { ...group, unfinished });
}
