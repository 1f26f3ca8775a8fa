// Groups as owners of zones. The agreement protocol and its numbered rules are in ../../group.
//
// Promise: the zones and sessions of a group survive the failure of a minority of its servers.
//
// Mechanism: each server has a seat (group-seat.ts). The leader decides commands in a draft that changes nothing
// (group-writer.ts), and all servers merge the batch once it is chosen. It then reaches the other gateways as an ordinary log
// entry.
//
// Invariant: no client gets a response, not even a refusal, before its batch is chosen and merged (group-leader.ts).

import type { GroupMessage } from '../../group/messages.ts';
import { foundingSlot } from '../../group/slot.ts';
import { leaderlessMsMax, fellowWaits, type FellowWaits } from '../../group/timing.ts';
import type { Instant } from '../../kernel/instant.ts';
import { groupOrigin, indexSuffixOf, type GroupValue } from '../../state/groups.ts';
import { diskTag } from '../../state/space.ts';
import { isLive } from '../../swim/member.ts';
import type { Endpoint } from '../../wire/endpoint.ts';
import { noSeat, seatIdOf, seatTag, spareServers } from './group-forming.ts';
import type { Leadership } from './group-leader.ts';
import { GroupSeat, openMsMax, type SeatContext } from './group-seat.ts';
import { SeatUpkeep, type SeatUpkeepOptions } from './seat-upkeep.ts';
import { ownerOf, type Owner } from '../replica/owner.ts';
import { coreTag } from '../core-tag.ts';
import { protocolMin } from '../protocol.ts';
import type { LogPosition } from '../requests/rpc-messages.ts';

export interface FellowServer {
  readonly name: string;
  readonly endpoint: Endpoint;
  /** See `freshIndex`. */
  readonly indexSuffix: number;
}

export interface GroupsOptions
  extends SeatUpkeepOptions, Pick<SeatContext, 'replication' | 'ownerWaitMs' | 'random' | 'now'> {
  /** Whether the database can be trusted to vote: it is complete, and has not proved to be a restored backup. */
  readonly isReady: () => boolean;
  /** Until the startup check is over the server votes, but does not lead: the group's zones may have been taken over. */
  readonly isStarting: () => boolean;
  readonly newSeatId: () => string;
  readonly send: SeatContext['send'];
}

/** A group as this gateway sees it. */
export interface GroupStatus extends Pick<GroupValue, 'id' | 'name' | 'region' | 'size' | 'ballot'> {
  /** Node id; undefined while no leader is known. */
  readonly leaderId: string | undefined;
  /** Why it takes no writes now, as the end of a sentence that begins with its name; empty if it does. */
  readonly problem: string;
  /** Whether a change of its leader has cut a restore short, and none was completed since. */
  readonly isHalfRestored: boolean;
  readonly isDissolved: boolean;
  /** How many more of its servers may fail; -1 without a majority. */
  readonly tolerates: number;
  readonly seats: readonly {
    readonly nodeId: string;
    readonly name: string;
    readonly isLive: boolean;
    readonly isLeader: boolean;
  }[];
}

const none: readonly never[] = [];
const seatMeta = 'seat';
/** How long a planned stop waits for another leader, and for the change of seats before a server leaves. */
const [handoverMsMax, resignationMsMax] = [1500, 5000];
/** A server with a full disk that gets the lead back keeps it this long, since its successor may be unable to win. */
const handoverPauseMs = 10_000;
/** How often a leader looks whether seats have to change. */
const seatsEveryMs = 100;
/** How long reads wait after a start for a merge that may have been lost. */
const remergeMsMax = 5000;
/** A leader's head reaches every gateway within the first time, plus `perMemberMs` for each member of a large fleet. */
const [unvouchedMsMax, perMemberMs] = [10_000, 150];

/**
 * All groups of the datacenter: who acts for each of them, and this gateway's own seats. Every gateway routes by the group's
 * register, which each leader writes in its first batch.
 */
export class Groups {
  readonly #options: GroupsOptions;
  readonly #context: SeatContext;
  /** By group id. */
  readonly #seats = new Map<string, GroupSeat>();
  /** It is stored with the first seat, because it must stay the same when the gateway gets a new origin. */
  #seatId: string | undefined;
  #takesSeats: boolean;
  #mayLead = true;
  /** When this server last stopped leading. */
  #ledUntilMs = -Infinity;
  #withdrawals: { readonly token: number; readonly dueMs: number }[] = [];
  #registers: ReadonlyMap<string, GroupValue> | undefined;
  #hasFleetChanged = false;
  #seatsAtMs = 0;
  readonly #upkeep: SeatUpkeep;
  readonly #startMs: number;
  #mayHaveLostMerge: boolean;
  /** Who led the groups of this server's seats at the last `advance`. */
  #leaders = '';

  constructor(options: GroupsOptions) {
    const { replica, swim, emit } = options;
    this.#options = options;
    this.#upkeep = new SeatUpkeep(options);
    this.#startMs = options.now().monoMs;
    this.#seatId = replica.getMeta(seatMeta) || undefined;
    this.#takesSeats = swim.self.facts.tags[seatTag] !== noSeat;
    this.#context = {
      ...options,
      multiplier: options.settings.multiplier,
      member: (nodeId) => swim.memberById(nodeId),
      mayLead: () => this.#mayLead && !options.isStarting(),
      prefers: ({ nodeId }) => this.#hasMoreRoom(nodeId),
      lostSlot: () => this.abandonSeats('it lacks a write that it had acknowledged to its group'),
      leadershipChanged: ({ groupId, ballot }, isLeader) => {
        if (!isLeader) this.#ledUntilMs = options.now().monoMs;
        const text = isLeader ? 'this server now leads its group' : 'this server no longer leads its group';
        const facts = { group: replica.groups.get(groupId)?.name ?? groupId, ballot };
        emit({ kind: 'notice', level: 'info', text, facts });
      },
    };
    this.#mayHaveLostMerge = [...replica.groups.keys()].some((id) =>
      GroupSeat.isStored(replica, id, this.#ownSeatId),
    );
  }

  /** Rule 13: while this is set, readers could get older keys than the last process has shown. */
  get mayHaveLostMerge(): boolean {
    return this.#mayHaveLostMerge;
  }

  /** Whether this server is about to leave, and has given up its seats or will. */
  get isLeaving(): boolean {
    return !this.#takesSeats && this.#seats.size > 0;
  }

  get nextTickMs(): number {
    let next = Infinity;
    for (const { group } of this.#seats.values()) next = Math.min(next, group.nextTickMs);
    return next;
  }

  /** Set only while this server serves as the group's leader. */
  leadership(groupId: string): Leadership | undefined {
    return this.#seats.get(groupId)?.leadership;
  }

  leaderships(): readonly Leadership[] {
    return [...this.#seats.values()].flatMap(({ leadership }) => leadership ?? []);
  }

  /** Whether this gateway is one of the group's servers. */
  hasSeat(groupId: string): boolean {
    const group = this.#active(groupId);
    return group?.seats.some(({ seatId }) => seatId === this.#ownSeatId) === true;
  }

  /** Whether this server leads a group, and a majority has just confirmed that. */
  surelyLeads(groupId: string, nowMs: number): boolean {
    const seat = this.#seats.get(groupId);
    return seat?.leadership !== undefined && seat.group.isUnchallenged(nowMs);
  }

  /** See `Server.diskMs`; 0 unless this server has a seat in the group. */
  diskMs(groupId: string): number {
    return this.#seats.get(groupId)?.group.diskMs ?? 0;
  }

  /** The groups for which this server serves default reads only after the leader has confirmed its position. */
  followed(nowMs: number): readonly string[] {
    if (this.#seats.size === 0) return none;
    return [...this.#seats.keys()].filter(
      (id) => !this.surelyLeads(id, nowMs) && (this.isLeaving || this.hasSeat(id)),
    );
  }

  /** The name of a group in which this server has a seat, and has heard no leader for seconds. */
  leaderlessGroup(): string | undefined {
    const id = [...this.#seats].find(([each, { group }]) => group.isLeaderless && this.hasSeat(each))?.[0];
    return this.#active(id ?? '')?.name;
  }

  /** The name of a group for which this server can serve no default reads, since it has just started or waits for whole state. */
  laggingGroup(): string | undefined {
    const { replication, replica } = this.#options;
    return [...replica.groups.values()].find(({ id }) => {
      const seat = this.#seats.get(id);
      const serves = seat?.hasCaughtUp === true && (seat.group.keepsUp || !replication.isTransferring);
      return !serves && this.hasSeat(id);
    })?.name;
  }

  /** The groups of this server's region, if it is a spare. A load balancer may send it their clients before it has a seat. */
  spareOf(): readonly string[] {
    const { swim, replica } = this.#options;
    if (!this.#takesSeats || replica.groups.size === 0) return none;
    for (const id of this.#seats.keys()) if (this.hasSeat(id)) return none;
    return [...replica.groups.keys()].filter((id) => this.#active(id)?.region === swim.self.facts.region);
  }

  /**
   * The other live servers of this server's groups, with their spares. Spares that share an index suffix are left out, because they could
   * give one fresh index to two versions.
   */
  fellowServers(): readonly FellowServer[] {
    const { swim, replica } = this.#options;
    const { groups } = replica;
    const own = this.#ownGroups();
    if (own.length === 0) return none;
    const seated = own.flatMap((id) => this.#active(id)?.seats ?? []).map(({ nodeId }) => nodeId);
    const spares = spareServers({ members: swim.members(), groups }, swim.self.facts.region).map(
      ({ facts }) => facts.id,
    );
    const hasOwnSuffix = (id: string): boolean =>
      spares.every((other) => other === id || indexSuffixOf(groups, other) !== indexSuffixOf(groups, id));
    return [...new Set([...seated, ...spares.filter(hasOwnSuffix)])]
      .filter((nodeId) => nodeId !== replica.nodeId && this.#isLive(nodeId))
      .flatMap((nodeId) => swim.memberById(nodeId)?.facts ?? [])
      .map(({ id, name, endpoint }) => ({ name, endpoint, indexSuffix: indexSuffixOf(groups, id) }));
  }

  /** Whether most servers of a group in which this one has a seat, or is a spare, are no live members. */
  get lacksMajority(): boolean {
    return this.#ownGroups().some((id) => !this.hasMajority(id));
  }

  #ownGroups(): readonly string[] {
    return [...[...this.#seats.keys()].filter((id) => this.hasSeat(id)), ...this.spareOf()];
  }

  get waits(): FellowWaits {
    return fellowWaits(this.#options.settings.multiplier, this.responseMsMax);
  }

  /** How long a slow server may take to respond. A question and its response each wait for up to two flushes. */
  get responseMsMax(): number {
    const limits = [...this.#seats.values()].map(({ group }) => group.silentMsMax + 4 * group.diskMs);
    return Math.max(leaderlessMsMax * this.#options.settings.multiplier, ...limits);
  }

  /** Whether this server and those that `count` are a majority of one of its groups. */
  isMajority(counts: (nodeId: string) => boolean): boolean {
    const { groups, nodeId: self } = this.#options.replica;
    return [...groups.values()].some(({ id, seats }) => {
      const counted = seats.filter(({ nodeId }) => nodeId === self || counts(nodeId));
      return this.hasSeat(id) && 2 * counted.length > seats.length;
    });
  }

  /** Whether most servers of a group that was not dissolved are live members. Otherwise its sessions count as lost. */
  hasMajority(groupId: string): boolean {
    const group = this.#active(groupId);
    return group !== undefined && this.#tolerates(group) >= 0;
  }

  /** Node id of the group's leader, as far as this gateway knows one that is alive. */
  leaderOf(groupId: string): string | undefined {
    const group = this.#active(groupId);
    if (group === undefined) return undefined;
    const seat = this.hasSeat(groupId) && this.#options.isReady() ? this.#seats.get(groupId) : undefined;
    if (seat !== undefined && (seat.group.leader === undefined || seat.group.ballot !== group.ballot))
      return undefined;
    if (group.leaderId === this.#options.replica.nodeId) return seat?.leadership && group.leaderId;
    const isLed = seat !== undefined || (this.#isLive(group.leaderId) && this.#tolerates(group) >= 0);
    return isLed ? group.leaderId : undefined;
  }

  /** A gateway or a group, as requests reach it. */
  owner(id: string): Owner | undefined {
    const { replica, swim } = this.#options;
    const group = replica.groups.get(id);
    if (group === undefined) return ownerOf(swim.memberById(id));
    const leader = swim.memberById(this.leaderOf(id) ?? '');
    return {
      name: `group ${group.name}`,
      endpoint: (leader ?? swim.self).facts.endpoint,
      // A majority will elect a leader, for which requests wait.
      reachable: leader !== undefined || (group.heirId === undefined && this.#tolerates(group) >= 0),
      protocolMax: leader?.facts.protocolMax ?? protocolMin,
      ballot: leader === undefined ? 0 : group.ballot,
    };
  }

  /** The region of a gateway or a group. */
  regionOf(id: string): string | undefined {
    const { replica, swim } = this.#options;
    return (replica.groups.get(id) ?? swim.memberById(id)?.facts)?.region;
  }

  /** The group that new sessions of this gateway's clients belong to. Undefined: the gateway keeps them itself. */
  forSessions(): string | undefined {
    const { replica, swim } = this.#options;
    const near = [...replica.groups.values()]
      .filter(({ id, region }) => region === swim.self.facts.region && this.hasMajority(id))
      .map(({ id }) => id);
    return near.find((id) => this.hasSeat(id)) ?? near[0];
  }

  /** The groups that may still write. A group that has lost its majority and all of its zones is left out. */
  writers(): readonly string[] {
    const { groups, zones } = this.#options.replica;
    return [...groups.values()]
      .filter(({ heirId }) => heirId === undefined)
      .filter((group) => zones.some(({ ownerId }) => ownerId === group.id) || this.#tolerates(group) >= 0)
      .map(({ id }) => id);
  }

  status(): readonly GroupStatus[] {
    return [...this.#options.replica.groups.values()].map((group) => {
      const { id, name, region, size, ballot, heirId } = group;
      const leaderId = this.leaderOf(id);
      const seats = group.seats.map(({ nodeId, name: server }) => ({
        nodeId,
        name: server,
        isLive: this.#isLive(nodeId),
        isLeader: nodeId === leaderId,
      }));
      const byLiveness = this.#tolerates(group);
      const tolerates = byLiveness < 0 ? byLiveness : Math.max(byLiveness - this.#abandonedSeats(group), 0);
      return {
        id,
        name,
        region,
        size,
        ballot,
        leaderId,
        problem: this.#problemOf(group),
        isHalfRestored: group.restoreBallot !== undefined && group.restoreBallot !== ballot,
        isDissolved: heirId !== undefined,
        tolerates,
        seats,
      };
    });
  }

  #problemOf(group: GroupValue): string {
    const { replication, swim, now } = this.#options;
    if (this.leaderOf(group.id) === undefined)
      return `has no ${this.#tolerates(group) < 0 ? 'majority' : 'leader'}`;
    const own = this.#seats.get(group.id)?.group;
    if (own !== undefined && own.openMs >= openMsMax)
      return `has not stored a write on a majority for ${seconds(own.openMs)}: ${this.#fullCoreOf(group) ?? 'check the disks of its servers'}`;
    const ageMs = replication.freshness(group.id, now())?.ageMs ?? now().monoMs - this.#startMs;
    if (ageMs <= unvouchedMsMax || ageMs <= perMemberMs * swim.members().length) return '';
    const advice = this.#fullCoreOf(group) ?? 'check the disks of its servers, and the links between them';
    return `has confirmed no write for ${seconds(ageMs)}: ${advice}`;
  }

  /** A full core looks like a slow disk or link, whether it is that of a group's server or that of this gateway. */
  #fullCoreOf({ seats }: GroupValue): string | undefined {
    const { swim } = this.#options;
    const full = [...seats.map(({ nodeId }) => swim.memberById(nodeId)), swim.self].find(
      (member) => member !== undefined && isLive(member) && member.facts.tags[coreTag] !== undefined,
    );
    return full && `the core of ${full.facts.name} is full`;
  }

  /** Asks the leader how far it has merged the log of a group in which this server has a seat. Undefined: no leader has responded. */
  askHead(groupId: string, done: (head: LogPosition | undefined) => void): void {
    const group = this.#seats.get(groupId)?.group;
    if (group === undefined) return done(undefined);
    return group.askHead((seq) =>
      done(seq === undefined ? undefined : { origin: groupOrigin(groupId), seq }),
    );
  }

  /** This server is about to stop: it hands its groups to other leaders. If it `leaves`, it gives up its seats too. */
  withdraw(token: number, leaves: boolean, now: Instant): void {
    this.#withdrawals.push({ token, dueMs: now.monoMs + (leaves ? resignationMsMax : handoverMsMax) });
    this.#mayLead = false;
    if (leaves && this.#seats.size > 0) this.#takesSeats = false;
  }

  #endWithdrawals({ monoMs }: Instant): void {
    if (this.#withdrawals.length === 0) return;
    const hasWithdrawn = this.#hasWithdrawn;
    this.#withdrawals = this.#withdrawals.filter(({ token, dueMs }) => {
      const isOver = hasWithdrawn || monoMs >= dueMs;
      if (isOver) this.#options.emit({ kind: 'withdrawn', token });
      return !isOver;
    });
  }

  /** Whether there is nothing more to wait for after `withdraw`. */
  get #hasWithdrawn(): boolean {
    return [...this.#seats].every(([id, { group, leadership }]) => {
      if (!this.hasSeat(id)) return leadership === undefined;
      if (leadership !== undefined) return group.standbys().every(({ isSilent }) => isSilent);
      return this.#takesSeats && this.leaderOf(id) !== undefined;
    });
  }

  /** The database is a restored backup, and may have forgotten votes and writes. The leader gives the server a new seat. */
  abandonSeats(why: string): void {
    if (this.#seatId === undefined) return;
    const { replica, newSeatId, emit } = this.#options;
    for (const seat of this.#seats.values()) seat.close();
    this.#seats.clear();
    this.#seatId = newSeatId();
    replica.setMeta(seatMeta, this.#seatId);
    const text = `this server gives up its seat, and waits for a new one: ${why}`;
    emit({ kind: 'notice', level: 'warn', text, facts: {} });
  }

  receive(message: GroupMessage, now: Instant): void {
    if (message.to !== this.#ownSeatId) return;
    const { heirId } = this.#options.replica.groups.get(message.group) ?? {};
    if (heirId === undefined) this.#seat(message.group).group.receive(message, now.monoMs);
  }

  /** See `Group.overhear`. */
  overhear(message: GroupMessage, now: Instant): void {
    this.#seats.get(message.group)?.group.overhear(message, now.monoMs);
  }

  /** See `Group.whileFlushing`. */
  whileFlushing(waitedMs: number, now: Instant): void {
    for (const { group } of this.#seats.values()) group.whileFlushing(waitedMs, now.monoMs);
  }

  /** See `Leader.tell`. */
  tell(to: Endpoint): void {
    const nodeId = this.#seats.size === 0 ? undefined : this.#options.swim.memberAt(to)?.facts.id;
    if (nodeId !== undefined) for (const { group } of this.#seats.values()) group.tell(nodeId);
  }

  /** Members or zones have changed. */
  fleetChanged(): void {
    this.#hasFleetChanged = true;
  }

  /** To be called at the end of each batch. Returns whether a group, its leader or the route to it may have changed. */
  advance(now: Instant): boolean {
    const hasChanged = this.#options.replica.groups.size + this.#seats.size > 0 && this.#advance(now);
    this.#endWithdrawals(now);
    this.#mayHaveLostMerge &&=
      now.monoMs < this.#startMs + remergeMsMax &&
      [...this.#seats.values()].some((seat) => seat.mayHaveLostMerge);
    return hasChanged;
  }

  #advance(now: Instant): boolean {
    const { replica, replication } = this.#options;
    for (const seat of this.#seats.values()) {
      const register = now.monoMs >= this.#seatsAtMs && seat.leadership && this.#active(seat.group.id);
      if (register) this.#upkeep.look(seat.group, register, now);
      seat.advance(now);
    }
    if (now.monoMs >= this.#seatsAtMs) this.#seatsAtMs = now.monoMs + seatsEveryMs;
    let hasChanged = this.#hasFleetChanged || replica.groups !== this.#registers;
    if (replica.groups !== this.#registers) this.#followRegisters();
    if (hasChanged)
      replication.setGroups(new Map(this.writers().map((id) => [id, groupOrigin(id)])), (id) =>
        this.regionOf(id),
      );
    if (hasChanged)
      for (const [id, seat] of this.#seats) if (this.leaderOf(id) === undefined) seat.listConflicts();
    this.#hasFleetChanged = false;
    this.#updateFacts(now);
    let leaders = '';
    for (const [id, { leadership }] of this.#seats) leaders += `${this.leaderOf(id)} ${leadership?.ballot} `;
    hasChanged ||= leaders !== this.#leaders;
    this.#leaders = leaders;
    return hasChanged;
  }

  get #ownSeatId(): string {
    return this.#seatId ?? this.#options.replica.origin;
  }

  #active(groupId: string): GroupValue | undefined {
    const group = this.#options.replica.groups.get(groupId);
    return group?.heirId === undefined ? group : undefined;
  }

  /** Whether this server's disk is down to its reserve, and that of another one is not. */
  #hasMoreRoom(nodeId: string): boolean {
    const { swim, now } = this.#options;
    if (swim.self.facts.tags[diskTag] !== 'full' || now().monoMs < this.#ledUntilMs + handoverPauseMs)
      return false;
    const other = swim.memberById(nodeId);
    return other?.state === 'alive' && other.facts.tags[diskTag] !== 'full';
  }

  #isLive(nodeId: string): boolean {
    return isLive(this.#options.swim.memberById(nodeId) ?? { state: 'left' });
  }

  #tolerates({ seats }: GroupValue): number {
    const live = seats.filter(({ nodeId }) => this.#isLive(nodeId)).length;
    return Math.max(live - Math.floor(seats.length / 2) - 1, -1);
  }

  /** How many live servers have lost the database that their seat names. They cannot vote until they have a new seat (rule 10). */
  #abandonedSeats({ seats }: GroupValue): number {
    return seats.filter(({ nodeId, seatId }) => {
      const member = this.#options.swim.memberById(nodeId);
      return member !== undefined && isLive(member) && seatIdOf(member) !== seatId;
    }).length;
  }

  #seat(groupId: string, founds?: GroupValue): GroupSeat {
    let seat = this.#seats.get(groupId);
    if (seat !== undefined) return seat;
    const { replica } = this.#options;
    if (this.#seatId === undefined) replica.setMeta(seatMeta, (this.#seatId = replica.origin));
    const founding =
      founds && foundingSlot(founds.seats.map(({ nodeId, seatId }) => ({ id: seatId, nodeId })));
    seat = new GroupSeat(this.#context, groupId, { id: this.#seatId, nodeId: replica.nodeId }, founding);
    this.#seats.set(groupId, seat);
    return seat;
  }

  #followRegisters(): void {
    const { replica } = this.#options;
    this.#registers = replica.groups;
    for (const group of replica.groups.values()) {
      const { id, heirId, ballot, seats } = group;
      replica.introduce(groupOrigin(id), id);
      if (heirId !== undefined) {
        this.#seats.get(id)?.close();
        this.#seats.delete(id);
      } else if (this.hasSeat(id) || GroupSeat.isStored(replica, id, this.#ownSeatId))
        this.#seat(id, ballot === 0 && seats[0]?.seatId === this.#ownSeatId ? group : undefined);
    }
  }

  /** Publishes the id under which this server takes seats. */
  #updateFacts(now: Instant): void {
    const { swim, replica } = this.#options;
    const { facts } = swim.self;
    const id = this.#takesSeats ? this.#ownSeatId : noSeat;
    if ((facts.tags[seatTag] ?? replica.origin) === id) return;
    swim.updateSelf({ ...facts, tags: { ...facts.tags, [seatTag]: id } }, now.monoMs);
  }
}

function seconds(ms: number): string {
  return `${Math.round(ms / 1000)} s`;
}
