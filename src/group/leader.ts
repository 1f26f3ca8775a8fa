import { must } from '../kernel/assert.ts';
import type { Held } from './messages.ts';
import type { Server } from './server.ts';
import {
  endOf,
  hasMajority,
  isSeated,
  mayFollow,
  seatsOf,
  type Seat,
  type Seating,
  type Slot,
} from './slot.ts';
import { Spares } from './spares.ts';
import {
  heartbeatMs,
  idleMsMax,
  leaderlessMsMax,
  majorityMsMax,
  noticeMs,
  presentMs,
  silenceMsMin,
} from './timing.ts';
import { assertRule } from './rules.ts';

/** What the leader knows of another server, from its answers in this ballot. */
interface Progress {
  readonly seat: Seat;
  /** The number of the first slot that this leader has offered it. */
  readonly first: number;
  taken: number;
  isBehind: boolean;
  /** The last round that it has answered; 0 for none. */
  round: number;
  /** The round in which the present slot was sent to it; 0 for none. */
  offeredIn: number;
  heardMs: number;
  mayLead: boolean;
  diskMs: number;
  /** The last chosen slot that it was told of. */
  told: number;
}

/** A consistent read that waits for a majority. */
interface Read {
  /** The last round that had begun when the read came. */
  readonly cameIn: number;
  /** The round that confirms it. */
  readonly round: number;
  readonly done: (isConfirmed: boolean) => void;
}

/** A leader makes way for standbys whose disks are so many times as fast as its own. */
const fasterMin = 4;

export interface Standby {
  readonly seat: Seat;
  /** Whether its last answer, or the time at which it became a standby of this leader, is too long ago. */
  readonly isSilent: boolean;
  /** Whether it could not take the last offer that it has answered. */
  readonly isBehind: boolean;
}

/**
 * The leader's side of one ballot. One slot is open at a time:
 *
 *     leader                                 standby
 *     draft 7, offer it, flush       -->     take 7, flush
 *                                    <--     held 7
 *     merge 7, draft 8, offer it     -->     merge 7, take 8, flush
 *     flush, respond to the clients of 7
 *
 * Without a next batch the leader responds to the clients of 7 at once: a merge needs no flush, since the slot is on disk.
 *
 * The leader counts itself as a holder of its slot, because it counts no holders before its own flush has ended.
 */
export class Leader {
  readonly kind = 'leader';
  readonly #server: Server;
  readonly spares: Spares;
  readonly #backoff: number;
  readonly #inherited: Slot;
  #others = new Map<string, Progress>();
  /** The last slot that was chosen in this ballot. */
  #chosen: Slot | undefined;
  #wanted: readonly Seat[] | undefined;
  #round = 0;
  /** When the rounds that no majority has answered yet were sent, on the monotonic clock. */
  readonly #unconfirmed = new Map<number, number>();
  #confirmedAtMs: number | undefined;
  #reads: Read[] = [];
  #nextRoundMs = 0;
  #draftedMs = 0;
  #hasResigned = false;

  /** `votes`: the ids of the seats that have elected this server. */
  constructor(server: Server, votes: ReadonlySet<string>, backoff: number) {
    const { seating } = must(server.slot);
    const isElected = server.votedFor === server.self.id && hasMajority(seating, (id) => votes.has(id));
    assertRule(seating.length > 1 ? 9 : 1, isElected);
    this.#server = server;
    this.spares = new Spares(server);
    this.#backoff = backoff;
    // Rule 7: only a slot of this ballot can be chosen by counting its holders. That holds for one that is merged, too.
    this.#inherited = { ...must(server.slot), ballot: server.ballot };
    this.#open(this.#inherited);
  }

  /** How far the group's log is merged; undefined until this leader serves. */
  get head(): number | undefined {
    return this.#chosen && endOf(this.#chosen);
  }

  get confirmedAtMs(): number | undefined {
    return this.#confirmedAtMs;
  }

  /** For how long the open slot has waited for a majority; 0 if none is open. */
  get openMs(): number {
    return this.#server.isChosen ? 0 : this.#server.clock.ms - this.#draftedMs;
  }

  /** Whether a majority has responded so recently that it would not vote for another server yet. Only default reads rely on this. */
  isUnchallenged(nowMs: number): boolean {
    const ageMs = nowMs - (this.#confirmedAtMs ?? -Infinity);
    return !this.#hasResigned && ageMs < presentMs * this.#server.patience.multiplier;
  }

  /** On the listening clock. */
  get dueMs(): number {
    return this.#nextRoundMs;
  }

  get #slot(): Slot {
    return must(this.#server.slot);
  }

  standbys(): Standby[] {
    return [...this.#others.values()]
      .filter(({ seat }) => isSeated(this.#slot.seating, seat.id))
      .map(({ seat, isBehind }) => ({
        seat,
        isSilent: !this.#isPresent(seat.id),
        isBehind,
      }));
  }

  /** Rule 8: the round must begin after the read came. */
  confirm(done: (isConfirmed: boolean) => void): void {
    if (this.#hasResigned) return done(false);
    this.#reads.push({ cameIn: this.#round, round: this.#round + 1, done });
    this.#nextRoundMs = 0;
  }

  /** Tells a standby what is chosen, ahead of a reply for which it needs that. This begins no round, and is not answered. */
  tell(nodeId: string): void {
    const chosen = this.#chosen?.number ?? 0;
    for (const other of this.#others.values()) {
      if (other.seat.nodeId !== nodeId || other.told >= chosen) continue;
      other.told = chosen;
      const { round, taken: acknowledged } = other;
      this.#server.send(other.seat, { kind: 'offer', round, chosen, acknowledged, slot: null });
    }
  }

  /** Responds to a standby's question for the head. A leader that may have been replaced asks its majority first. */
  tellHead(standby: Seat, id: number): void {
    const answer = (isLeader: boolean): void => {
      const { head } = this;
      if (!isLeader || head === undefined) return;
      this.tell(standby.nodeId);
      this.#server.send(standby, { kind: 'head-tell', id, head });
    };
    if (this.isUnchallenged(this.#server.clock.realMs)) answer(true);
    else this.confirm(answer);
  }

  changeSeats(seats: readonly Seat[]): boolean {
    if (this.#chosen === undefined || this.#wanted !== undefined || this.#slot.seating.length > 1)
      return false;
    // Once the first step is offered, the group stands still without a majority of the new seats.
    const answers = (id: string): boolean => this.#isPresent(id) && this.#others.get(id)?.round !== 0;
    if (!hasMajority([seats], (id) => answers(id) || !isSeated(this.#slot.seating, id))) return false;
    this.#wanted = seats;
    this.#nextRoundMs = 0;
    return true;
  }

  held(from: Seat, held: Held): void {
    const other = this.#hear(from, held);
    if (other === undefined || this.#hasResigned) return;
    if (held.received < this.#slot.number && held.round >= other.offeredIn) {
      // The offer was lost, or was held back while this server was silent.
      other.offeredIn = 0;
      this.#nextRoundMs = 0;
    }
    this.#count();
  }

  /** As `held`, while this server waits for its disk: the answer confirms reads, and chooses no slot. */
  overhear(from: Seat, held: Held): void {
    if (this.#hear(from, held) !== undefined) this.#confirmRounds();
  }

  /** Returns false if this server is to step down. */
  advance(): boolean {
    if (this.#hasResigned) return false;
    const server = this.#server;
    const waitMs = majorityMsMax * server.patience.factor * (this.#chosen === undefined ? this.#backoff : 1);
    if (!hasMajority(this.#slot.seating, (id) => this.#wasHeard(id, waitMs))) {
      // The standbys may still hear this server, and would wait for its silence.
      this.#handOver(this.#successors()[0]);
      return false;
    }
    if (server.isChosen && !this.#afterChosen()) return false;
    if (server.clock.ms >= this.#nextRoundMs) this.#sendRound();
    return true;
  }

  /** Goes on with heartbeats during a long flush, or resigns if a majority without this server has much faster disks. */
  whileFlushing(waitedMs: number): void {
    if (this.#hasResigned) return;
    const { clock, patience, self } = this.#server;
    // A server's first offer waits for this flush, so its silence says nothing yet.
    for (const other of this.#others.values())
      if (other.round === 0 && other.first === this.#slot.number) other.heardMs = clock.ms;
    const isFaster = ({ seat, round, diskMs }: Progress): boolean =>
      round > 0 && this.#isPresent(seat.id) && fasterMin * diskMs < waitedMs;
    // A server that this one does not hear may still reach the others, which refuse it their votes while they get heartbeats.
    const countsSilent = waitedMs >= leaderlessMsMax * patience.multiplier;
    const mayBeFaster = (id: string): boolean =>
      isFaster(must(this.#others.get(id))) || (countsSilent && !this.#isPresent(id));
    const isOutrun =
      waitedMs >= silenceMsMin * patience.multiplier &&
      hasMajority(this.#slot.seating, (id) => id !== self.id && mayBeFaster(id));
    const successor = isOutrun ? this.#successors().find(isFaster) : undefined;
    if (successor !== undefined) {
      this.#hasResigned = true;
      this.#handOver(successor);
      for (const { done } of this.#reads.splice(0)) done(false);
    } else if (clock.ms >= this.#nextRoundMs) this.#sendHeartbeats();
  }

  /**
   * A later ballot has begun. If this server was silent, it was only slow, and the election was needless. A last heartbeat tells the
   * others so, and all become more patient: see `Patience`.
   */
  deposed(): void {
    const { clock, patience, presentMs: silentMsMin } = this.#server;
    const silentMs = clock.realMs - (this.#confirmedAtMs ?? Infinity);
    if (this.#hasResigned || silentMs < silentMsMin) return;
    patience.silenceEnded(silentMs);
    for (const { seat, round, told: chosen } of this.#others.values())
      this.#server.send(seat, { kind: 'offer', round, chosen, acknowledged: 0, slot: null });
  }

  /** Called once, when this server no longer leads. */
  end(): void {
    if (this.#chosen !== undefined) this.#server.port.stoppedServing();
    for (const { done } of this.#reads.splice(0)) done(false);
  }

  /** Opens the next slot if there is a reason, or hands over. Returns false if this server is to step down. */
  #afterChosen(): boolean {
    const { port, self, clock } = this.#server;
    const slot = this.#slot;
    const seating = this.#nextSeating();
    const hasSeat = isSeated(slot.seating, self.id);
    if (seating === undefined) {
      const successor = this.#successor(
        ({ seat, isBehind }) => !(hasSeat && port.mayLead()) || (!isBehind && port.prefers(seat)),
      );
      if (successor?.taken === slot.number) {
        this.#sendRound();
        this.#handOver(successor);
        return false;
      }
      if (successor !== undefined || !hasSeat) return successor !== undefined;
    }
    const isDue = slot === this.#inherited || clock.ms >= this.#draftedMs + idleMsMax;
    if (seating !== undefined || isDue || port.hasWork()) this.#draft(seating ?? slot.seating);
    return true;
  }

  /** Rule 9: the old and the new seats together, then the new ones. Undefined: no change. */
  #nextSeating(): Seating | undefined {
    const { seating } = this.#slot;
    if (seating.length > 1) return seating.slice(1);
    return this.#wanted && [...seating, this.#wanted];
  }

  /** The most advanced standby that can lead, unless it is so far behind that writes should not wait for it. */
  #successor(isWanted: (standby: Progress) => boolean): Progress | undefined {
    return this.#successors().find(
      (other) => this.#isPresent(other.seat.id) && other.taken >= this.#slot.number - 1 && isWanted(other),
    );
  }

  /** The standbys that can lead, the most advanced first. */
  #successors(): Progress[] {
    return [...this.#others.values()]
      .filter(({ seat, mayLead }) => mayLead && isSeated(this.#slot.seating, seat.id))
      .toSorted((a, b) => b.taken - a.taken || b.round - a.round);
  }

  #handOver(successor: Progress | undefined): void {
    if (successor !== undefined) this.#server.send(successor.seat, { kind: 'handover' }, true);
  }

  #hear(from: Seat, { round, taken, received, mayLead, diskMs }: Held): Progress | undefined {
    this.spares.heard(from.id);
    const other = this.#others.get(from.id);
    if (other === undefined) return undefined;
    other.taken = Math.max(other.taken, taken);
    other.isBehind = received > other.taken;
    other.round = Math.max(other.round, round);
    other.heardMs = this.#server.clock.ms;
    other.mayLead = mayLead;
    other.diskMs = diskMs;
    return other;
  }

  #draft(seating: Seating): void {
    const previous = this.#slot;
    assertRule(7, this.#chosen === previous);
    assertRule(9, mayFollow(previous.seating, seating));
    const header = { ballot: previous.ballot, number: previous.number + 1, after: endOf(previous), seating };
    this.#wanted = undefined;
    this.#open({ ...this.#server.port.draft(header, previous), ...header });
  }

  #open(slot: Slot): void {
    const { self, clock } = this.#server;
    // A server that loses its seat by this slot is offered the slot too, and so learns of that.
    const seats = seatsOf([...this.#slot.seating, ...slot.seating]).filter(({ id }) => id !== self.id);
    const unheard = {
      first: slot.number,
      taken: 0,
      isBehind: false,
      round: 0,
      told: 0,
      heardMs: clock.ms,
      mayLead: false,
      diskMs: 0,
    };
    this.#others = new Map(
      seats.map((seat) => [seat.id, { ...(this.#others.get(seat.id) ?? unheard), seat, offeredIn: 0 }]),
    );
    this.#server.take(slot);
    this.#draftedMs = clock.ms;
    this.#nextRoundMs = 0;
  }

  #beginRound(): number {
    const { clock } = this.#server;
    this.#unconfirmed.set(++this.#round, clock.realMs);
    this.#nextRoundMs = clock.ms + heartbeatMs;
    return this.#round;
  }

  /** A round that needs nothing of the present transaction to be on disk. */
  #sendHeartbeats(): void {
    const round = this.#beginRound();
    const chosen = this.#chosen?.number ?? 0;
    for (const { seat, taken, round: answered } of this.#others.values())
      if (answered > 0)
        this.#server.send(seat, { kind: 'offer', round, chosen, acknowledged: taken, slot: null }, true);
    this.#confirmRounds();
  }

  #sendRound(): void {
    const server = this.#server;
    const round = this.#beginRound();
    const chosen = this.#chosen?.number ?? 0;
    for (const other of this.#others.values()) {
      // Slots would pile up in the stream to a server that is frozen.
      const isOffered = other.offeredIn === 0 && this.#isPresent(other.seat.id);
      if (isOffered) other.offeredIn = round;
      const slot = isOffered ? this.#slot : null;
      // An answer proves that this ballot is on the leader's disk. So after a loss of power it never leads the ballot again,
      // and no other slot gets the same number in it.
      const isEarly = other.round > 0;
      other.told = chosen;
      server.send(other.seat, { kind: 'offer', round, chosen, acknowledged: other.taken, slot }, isEarly);
    }
    this.spares.ask(round);
    // A single seat is its own majority.
    this.#count();
  }

  #count(): void {
    const server = this.#server;
    const slot = this.#slot;
    if (!server.isChosen && this.#isMajority(({ taken }) => taken === slot.number)) {
      this.#chosen = slot;
      // The next offer tells the standbys, or `tell` does, or a round in a moment.
      this.#nextRoundMs = Math.min(this.#nextRoundMs, server.clock.ms + noticeMs);
      server.mergeChosen(slot.number);
      if (slot === this.#inherited) server.port.beganServing(slot);
    }
    this.#confirmRounds();
  }

  #confirmRounds(): void {
    if (this.#chosen === undefined) return;
    const isConfirmed = (round: number): boolean =>
      round <= this.#round && this.#isMajority((other) => other.round >= round);
    for (const [round, sentMs] of this.#unconfirmed) {
      if (!isConfirmed(round)) break;
      this.#unconfirmed.delete(round);
      this.#confirmedAtMs = sentMs;
    }
    const waiting = this.#reads.findIndex(({ round }) => !isConfirmed(round));
    const confirmed = this.#reads.splice(0, waiting < 0 ? Infinity : waiting);
    // The last read came last, so its check covers the others.
    const last = confirmed.at(-1);
    assertRule(7, this.#chosen.ballot === this.#server.ballot);
    assertRule(8, last === undefined || isConfirmed(last.cameIn + 1));
    for (const { done } of confirmed) done(true);
  }

  #isMajority(agrees: (other: Progress) => boolean): boolean {
    return hasMajority(
      this.#slot.seating,
      (id) => id === this.#server.self.id || agrees(must(this.#others.get(id))),
    );
  }

  #isPresent(seatId: string): boolean {
    return this.#wasHeard(seatId, this.#server.presentMs);
  }

  #wasHeard(seatId: string, withinMs: number): boolean {
    const { self, clock } = this.#server;
    return seatId === self.id || clock.ms - (this.#others.get(seatId)?.heardMs ?? -Infinity) < withinMs;
  }
}
