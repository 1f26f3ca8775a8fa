import type { Group } from '../../group/group.ts';
import type { Instant } from '../../kernel/instant.ts';
import type { GroupValue } from '../../state/groups.ts';
import { Kind } from '../../state/kinds.ts';
import type { Swim } from '../../swim/swim.ts';
import type { Effect } from '../machine-port.ts';
import type { Replica } from '../replica/replica.ts';
import { nextSeats, spareSeats, type GroupSettings } from './group-forming.ts';

export interface SeatUpkeepOptions {
  readonly replica: Replica;
  readonly swim: Swim;
  readonly settings: GroupSettings;
  /** As `grapevine force-leave`. */
  readonly removeMember: (name: string) => void;
  readonly emit: (effect: Effect) => void;
}

/** A leader sends heartbeats to this many spares at most. */
const sparesMax = 8;
/** A leader warns of a standby whose round trip stays above `nearMsMax` for `farForMs`. */
const [nearMsMax, farForMs, warnEveryMs] = [10, 120_000, 3_600_000];

/** What a group's leader does about its servers, as Consul's autopilot: it gives seats to spares, and removes those that they replace. */
export class SeatUpkeep {
  readonly #options: SeatUpkeepOptions;
  /** Node ids of failed servers whose seats this leader has given away. */
  readonly #replaced = new Set<string>();
  /** By node id, for standbys that are far away now. */
  readonly #warnAtMs = new Map<string, number>();

  constructor(options: SeatUpkeepOptions) {
    this.#options = options;
  }

  /** To be called regularly while this server serves as the leader. */
  look(group: Group, register: GroupValue, now: Instant): void {
    this.#changeSeats(group, register);
    this.#removeReplaced(register);
    this.#warnOfDistance(group, now);
  }

  #changeSeats(group: Group, { size, region }: GroupValue): void {
    const { replica, swim, settings } = this.#options;
    const [seats, ...changing] = group.slot?.seating ?? [];
    if (seats === undefined || changing.length > 0) return;
    const silent = group.standbys().filter(({ isSilent }) => isSilent);
    const needsSpares = silent.length > 0 || seats.length < size;
    const spares = needsSpares
      ? spareSeats({ members: swim.members(), groups: replica.groups }, region).slice(0, sparesMax)
      : [];
    group.spares?.watch(spares);
    const next = nextSeats({
      ...settings,
      size,
      seats,
      leaderId: replica.nodeId,
      isSilent: ({ id }) => silent.some(({ seat }) => seat.id === id),
      member: (nodeId) => swim.memberById(nodeId),
      spares,
      answeringMs: ({ id }) => group.spares?.answeringMs(id),
    });
    if (next === undefined || !group.changeSeats(next) || next.length < seats.length) return;
    for (const seat of seats) if (!next.includes(seat)) this.#replaced.add(seat.nodeId);
  }

  #removeReplaced({ name: group, seats }: GroupValue): void {
    const { swim, removeMember, emit } = this.#options;
    for (const nodeId of this.#replaced) {
      const member = swim.memberById(nodeId);
      if (member?.state === 'failed' && seats.some((seat) => seat.nodeId === nodeId)) continue;
      this.#replaced.delete(nodeId);
      if (member?.state !== 'failed') continue;
      const stays = this.#ownsData(nodeId);
      if (!stays) removeMember(member.facts.name);
      const text = stays
        ? 'a spare has taken the seat of a failed server, which stays a member because it owns zones or sessions alone'
        : 'a spare has taken the seat of a failed server, which is removed';
      emit({ kind: 'notice', level: 'warn', text, facts: { group, server: member.facts.name } });
    }
  }

  #ownsData(nodeId: string): boolean {
    const { replica } = this.#options;
    return (
      replica.zones.some(({ ownerId }) => ownerId === nodeId) ||
      [...replica.view.indexed(Kind.session)].some((row) => replica.writerOf(row) === nodeId)
    );
  }

  #warnOfDistance(group: Group, { monoMs }: Instant): void {
    const { swim, emit } = this.#options;
    for (const { seat } of group.standbys()) {
      const rttMs = swim.rttMs(seat.nodeId) ?? 0;
      if (rttMs <= nearMsMax) this.#warnAtMs.delete(seat.nodeId);
      else if (!this.#warnAtMs.has(seat.nodeId)) this.#warnAtMs.set(seat.nodeId, monoMs + farForMs);
      if (monoMs < (this.#warnAtMs.get(seat.nodeId) ?? Infinity)) continue;
      this.#warnAtMs.set(seat.nodeId, monoMs + warnEveryMs);
      const text =
        'a server of this group is far away or overloaded, and writes may wait for it: ' +
        'keep the servers of a group in one region, and set grapevine.region on each';
      const server = swim.memberById(seat.nodeId)?.facts.name ?? seat.nodeId;
      emit({ kind: 'notice', level: 'warn', text, facts: { server, round_trip_ms: Math.round(rttMs) } });
    }
  }
}
