import { coversRanges, hasSeq, headOf, parseRanges } from '../../crdt/seq-ranges.ts';
import { Group } from '../../group/group.ts';
import { slotSchema, voteSchema, type GroupMessage } from '../../group/messages.ts';
import type { GroupPort } from '../../group/port.ts';
import { assertRule } from '../../group/rules.ts';
import { endOf, type Seat, type Slot } from '../../group/slot.ts';
import { heartbeatMs } from '../../group/timing.ts';
import { must } from '../../kernel/assert.ts';
import type { Instant } from '../../kernel/instant.ts';
import type { EntryBody } from '../../replication/message-parts.ts';
import type { Replication } from '../../replication/replication.ts';
import { groupOrigin } from '../../state/groups.ts';
import { Kind } from '../../state/kinds.ts';
import { decodeValue, type Fence, type ZoneValue } from '../../state/values.ts';
import { grantKey } from '../../state/zones/zones.ts';
import type { Member } from '../../swim/member.ts';
import { fromBytes, toBytes, type Schema } from '../../wire/schema.ts';
import { Leadership } from './group-leader.ts';
import type { Replica } from '../replica/replica.ts';
import type { LogPosition } from '../requests/rpc-messages.ts';

/** What the seats of one gateway share. */
export interface SeatContext extends Pick<GroupPort, 'isReady' | 'mayLead' | 'prefers' | 'lostSlot'> {
  readonly replica: Replica;
  readonly replication: Replication;
  readonly ownerWaitMs: number;
  /** See `GroupOptions`. */
  readonly multiplier: number;
  readonly random: () => number;
  readonly now: () => Instant;
  readonly member: (nodeId: string) => Member | undefined;
  readonly send: (nodeId: string, message: GroupMessage, isEarly: boolean) => void;
  readonly leadershipChanged: (leadership: Leadership, isLeader: boolean) => void;
}

/**
 * A leader whose open slot has waited this long for a majority cannot write. It then stops reporting the head of the group's log
 * as current.
 */
export const openMsMax = 5000;

/** This gateway's seat in one group: it connects the protocol (`Group`) to the database and to replication. */
export class GroupSeat {
  readonly group: Group;
  readonly self: Seat;
  /** Set while this server serves as the leader. */
  leadership: Leadership | undefined;
  readonly #context: SeatContext;
  /** Whether this server has caught up with its group since it started. */
  hasCaughtUp = false;
  #fetchedMs = -Infinity;
  #vouchedMs: number | undefined;
  /** The end of the slot that was on disk at the start. */
  readonly #storedEnd: number;

  /** `founding`: the first slot of a new group. It is used only if no slot is stored. */
  constructor(context: SeatContext, groupId: string, self: Seat, founding?: Slot) {
    const { replica, random, now, multiplier } = context;
    this.#context = context;
    this.self = self;
    const load = <T>(name: string, schema: Schema<T>): T | undefined => {
      const stored = replica.view.get(Kind.seat, keyOf(groupId, self.id, name))?.value;
      return stored ? fromBytes(schema, stored, name) : undefined;
    };
    const save = <T>(name: string, schema: Schema<T>, value: T): void =>
      replica.putUnindexed(Kind.seat, keyOf(groupId, self.id, name), toBytes(schema, value));
    const [vote, slot] = [load('vote', voteSchema), load('slot', slotSchema) ?? founding];
    let stored = slot;
    const port: GroupPort = {
      saveVote: (next) => save('vote', voteSchema, next),
      saveSlot: (next) => save('slot', slotSchema, (stored = next)),
      send: (to, message, isEarly) => context.send(to.nodeId, message, isEarly),
      isReady: context.isReady,
      // The founding slot may arrive before the group's register.
      mayLead: () => context.mayLead() && replica.groups.has(groupId),
      prefers: context.prefers,
      lostSlot: context.lostSlot,
      hasBasis: (offered, leader) => this.#hasBasis(offered, leader),
      merge: (chosen) => {
        assertRule(13, chosen === stored);
        this.#merge(chosen);
      },
      // Commands that wait behind the dissolution are refused when the seat closes. Their senders then turn to the heir.
      hasWork: () => this.leadership?.hasWork === true && replica.groups.get(groupId)?.heirId === undefined,
      draft: (next, previous) => must(this.leadership).draft(next, previous),
      beganServing: (inherited) => this.#beginServing(inherited),
      stoppedServing: () => this.close(),
    };
    this.group = new Group({ id: groupId, self, vote, slot, port, random, multiplier, nowMs: now().monoMs });
    this.#storedEnd = slot === undefined || slot.entries.length === 0 ? 0 : endOf(slot);
  }

  /** Rule 13: whether the last process may have shown a slot whose merge was lost with the power. */
  get mayHaveLostMerge(): boolean {
    const { slot, id } = this.group;
    // A later leader has dropped that slot, so it was never chosen.
    const end = Math.min(this.#storedEnd, slot === undefined ? 0 : endOf(slot));
    return !this.#context.replication.seenUpTo(groupOrigin(id), end);
  }

  /** Whether the database has a vote under this seat. */
  static isStored({ view }: Replica, groupId: string, seatId: string): boolean {
    return view.get(Kind.seat, keyOf(groupId, seatId, 'vote')) !== undefined;
  }

  advance(now: Instant): void {
    const { group } = this;
    group.advance(now.monoMs);
    this.hasCaughtUp ||= group.keepsUp;
    const { leadership } = this;
    const atMs = group.confirmedAtMs;
    if (leadership === undefined || atMs === undefined || atMs === this.#vouchedMs) return;
    if (group.openMs >= openMsMax) return;
    this.#vouchedMs = atMs;
    const { origin, seq } = leadership.position;
    this.#context.replication.vouch(origin, { head: seq, stamp: leadership.stamp, atMs }, now);
  }

  /** After a takeover: a slot that is not merged may have been chosen and acknowledged, so its writes are shown as conflicts. */
  listConflicts(): void {
    const { replica, now } = this.#context;
    const { id, slot } = this.group;
    if (slot === undefined) return;
    for (const entry of entriesOf(slot)) replica.listIfFenced({ origin: groupOrigin(id), ...entry }, now());
  }

  /** Ends this server's leadership, if it has one. */
  close(): void {
    const { leadership } = this;
    if (leadership === undefined) return;
    this.leadership = undefined;
    leadership.end();
    this.#context.leadershipChanged(leadership, false);
  }

  #beginServing(inherited: Slot): void {
    const { replica, ownerWaitMs, now, member, leadershipChanged } = this.#context;
    this.leadership = new Leadership({
      group: this.group,
      writer: replica.groupWriter(this.group.id, now()),
      inherited,
      ownerWaitMs,
      nodeId: replica.nodeId,
      writeLocally: (work) => replica.writeLocally(now(), work),
      nameOf: (nodeId) => member(nodeId)?.facts.name,
      now,
    });
    leadershipChanged(this.leadership, true);
  }

  #merge(slot: Slot): void {
    const { replica, replication, now } = this.#context;
    const { id, leader } = this.group;
    // Standbys that keep up have the slot already, or will in a moment. A standby that is behind needs the broadcast: under
    // steady writes, there would be a new gap whenever it has fetched the last one.
    const holders = this.group
      .standbys()
      .flatMap(({ seat, isSilent, isBehind }) => (isSilent || isBehind ? [] : seat.nodeId));
    const isLeader = leader?.id === this.self.id;
    if (slot.entries.length > 0) {
      replica.repeatably(() =>
        replication.mergeChosen(groupOrigin(id), id, entriesOf(slot), isLeader ? holders : undefined, now()),
      );
      replication.resolveSuperseded(now());
    }
    this.leadership?.merged(slot);
  }

  #hasBasis(slot: Slot, leader: Seat): boolean {
    const { replica, replication, now, member } = this.#context;
    const log = { origin: groupOrigin(this.group.id), seq: slot.after };
    const missing = [
      ...(replication.seenUpTo(log.origin, log.seq) ? [] : [log]),
      ...slot.restsOn.filter(({ origin, seq }) => !hasSeq(replica.originLog(origin)?.seen ?? [], seq)),
      ...fencesIn(slot)
        .filter(({ origin }) => origin !== log.origin)
        .filter(({ origin, seen }) => !coversRanges(replica.originLog(origin)?.seen ?? [], parseRanges(seen)))
        .map(({ origin, seen }) => ({ origin, seq: headOf(parseRanges(seen)) })),
    ];
    if (missing.length === 0) return !this.#lacksEarlierLogs(slot.restsOn);
    const from = member(leader.nodeId)?.facts.endpoint;
    if (from !== undefined && now().monoMs >= this.#fetchedMs + heartbeatMs) {
      this.#fetchedMs = now().monoMs;
      for (const { origin, seq } of missing) replication.fetch(origin, seq, from, now());
    }
    return false;
  }

  /** Whether entries are missing that count by the fences of one of these grants. */
  #lacksEarlierLogs(dots: readonly LogPosition[]): boolean {
    const { replica } = this.#context;
    return replica.zones.some((zone) => {
      if (zone.ownerId !== this.group.id || replica.zoneAwaits(zone).length === 0) return false;
      const row = replica.view.get(Kind.zone, grantKey(zone));
      const writer = row && replica.writer(row.origin);
      return dots.some(({ origin, seq }) => origin === writer?.origin && seq === row?.seq);
    });
  }
}

function entriesOf({ entries, after }: Slot): readonly EntryBody[] {
  return entries.map((records, i) => ({ seq: after + 1 + i, records }));
}

/** Those of the grants that a batch makes. */
function fencesIn({ entries }: Slot): readonly Fence[] {
  return entries
    .flat()
    .flatMap(
      ({ kind, value }) => (kind === Kind.zone && value && decodeValue<ZoneValue>(value).fences) || [],
    );
}

function keyOf(groupId: string, seatId: string, name: string): string {
  return `${groupId} ${seatId} ${name}`;
}
