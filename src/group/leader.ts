import { must } from '../kernel/assert.ts';
import type { Held } from './messages.ts';
import type { Server } from './server.ts';
import { endOf, hasMajority, isSeated, seatsOf, type Seat, type Seating, type Slot } from './slot.ts';
import { heartbeatMs, idleMsMax, majorityMsMax, presentMs } from './timing.ts';

/** What the leader knows of another server, from its answers in this ballot. */
interface Progress {
  readonly seat: Seat;
  taken: number;
  /** The last round that it has answered; 0 for none. */
  round: number;
  /** The round in which the present slot was sent to it; 0 for none. */
  offeredIn: number;
  heardMs: number;
  mayLead: boolean;
}

export interface Standby {
  readonly seat: Seat;
  /** Since its last answer, or since it became a standby of this leader. */
  readonly silentMs: number;
  /** Whether it has the last chosen slot, or a later one. */
  readonly holdsSlot: boolean;
}

/**
 * The leader's side of one ballot. One slot is open at a time:
 *
 *     leader                                 standby
 *     draft 7, offer it, flush       -->     take 7, flush
 *                                    <--     held 7
 *     merge 7, draft 8, offer it     -->     merge 7, take 8, flush
 *     flush, answer the clients of 7
 *
 * The leader counts itself as a holder of its slot, because it gets no answer before its own flush has ended.
 */
export class Leader {
  readonly kind = 'leader';
  readonly #server: Server;
  readonly #patience: number;
  readonly #inherited: Slot;
  #others = new Map<string, Progress>();
  /** The last slot that was chosen in this ballot. */
  #chosen: Slot | undefined;
  #wanted: readonly Seat[] | undefined;
  #round = 0;
  /** When the rounds that no majority has answered yet were sent, on the monotonic clock. */
  readonly #unconfirmed = new Map<number, number>();
  #confirmedAtMs: number | undefined;
  #reads: { readonly round: number; readonly done: (isConfirmed: boolean) => void }[] = [];
  #nextRoundMs = 0;
  #draftedMs = 0;

  constructor(server: Server, patience: number) {
    this.#server = server;
    this.#patience = patience;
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
      .map(({ seat, heardMs, taken }) => ({
        seat,
        silentMs: this.#server.clock.ms - heardMs,
        holdsSlot: taken >= (this.#chosen ?? this.#slot).number,
      }));
  }

  /** Rule 8: the round must begin after the read came. */
  confirm(done: (isConfirmed: boolean) => void): void {
    this.#reads.push({ round: this.#round + 1, done });
    this.#nextRoundMs = 0;
  }

  changeSeats(seats: readonly Seat[]): boolean {
    if (this.#chosen === undefined || this.#wanted !== undefined || this.#slot.seating.length > 1)
      return false;
    // Once the first step is offered, the group stands still without a majority of the new seats.
    const answers = (id: string): boolean =>
      this.#wasHeard(id, presentMs) && this.#others.get(id)?.round !== 0;
    if (!hasMajority([seats], (id) => answers(id) || !isSeated(this.#slot.seating, id))) return false;
    this.#wanted = seats;
    this.#nextRoundMs = 0;
    return true;
  }

  held(from: Seat, { round, taken, received, mayLead }: Held): void {
    const other = this.#others.get(from.id);
    if (other === undefined) return;
    other.taken = Math.max(other.taken, taken);
    other.round = Math.max(other.round, round);
    other.heardMs = this.#server.clock.ms;
    other.mayLead = mayLead;
    if (received < this.#slot.number && round >= other.offeredIn) {
      // The offer was lost, or was held back while this server was silent.
      other.offeredIn = 0;
      this.#nextRoundMs = 0;
    }
    this.#count();
  }

  /** Returns false if this server is to step down. */
  advance(): boolean {
    const server = this.#server;
    const waitMs = majorityMsMax * (this.#chosen === undefined ? this.#patience : 1);
    if (!hasMajority(this.#slot.seating, (id) => this.#wasHeard(id, waitMs))) return false;
    if (server.isChosen && !this.#afterChosen()) return false;
    if (server.clock.ms >= this.#nextRoundMs) this.#sendRound();
    return true;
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
    if (seating === undefined && !(hasSeat && port.mayLead())) {
      const successor = this.#successor();
      if (successor?.taken === slot.number) {
        this.#sendRound();
        this.#server.send(successor.seat, { kind: 'handover' });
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
  #successor(): Progress | undefined {
    const { seating, number } = this.#slot;
    return [...this.#others.values()]
      .filter(({ seat }) => isSeated(seating, seat.id) && this.#wasHeard(seat.id, presentMs))
      .filter(({ mayLead, taken }) => mayLead && taken >= number - 1)
      .toSorted((a, b) => b.taken - a.taken || b.round - a.round)[0];
  }

  #draft(seating: Seating): void {
    const previous = this.#slot;
    const header = { ballot: previous.ballot, number: previous.number + 1, after: endOf(previous), seating };
    this.#wanted = undefined;
    this.#open({ ...this.#server.port.draft(header, previous), ...header });
  }

  #open(slot: Slot): void {
    const { self, clock } = this.#server;
    // Who loses its seat by this slot is offered it too, and so learns of that.
    const seats = seatsOf([...this.#slot.seating, ...slot.seating]).filter(({ id }) => id !== self.id);
    const unheard = { taken: 0, round: 0, heardMs: clock.ms, mayLead: false };
    this.#others = new Map(
      seats.map((seat) => [seat.id, { ...(this.#others.get(seat.id) ?? unheard), seat, offeredIn: 0 }]),
    );
    this.#server.take(slot);
    this.#draftedMs = clock.ms;
    this.#nextRoundMs = 0;
  }

  #sendRound(): void {
    const server = this.#server;
    const round = ++this.#round;
    const chosen = this.#chosen?.number ?? 0;
    this.#unconfirmed.set(round, server.clock.realMs);
    this.#nextRoundMs = server.clock.ms + heartbeatMs;
    for (const other of this.#others.values()) {
      // Slots would pile up in the stream to a server that is frozen.
      const isOffered = other.offeredIn === 0 && this.#wasHeard(other.seat.id, presentMs);
      if (isOffered) other.offeredIn = round;
      const slot = isOffered ? this.#slot : null;
      // An answer proves that this ballot is on the leader's disk. So after a loss of power it never leads the ballot again,
      // and no other slot gets the same number in it.
      const isEarly = isOffered && other.round > 0;
      server.send(other.seat, { kind: 'offer', round, chosen, acknowledged: other.taken, slot }, isEarly);
    }
    // A single seat is its own majority.
    this.#count();
  }

  #count(): void {
    const server = this.#server;
    const slot = this.#slot;
    if (!server.isChosen && this.#isMajority(({ taken }) => taken === slot.number)) {
      this.#chosen = slot;
      this.#nextRoundMs = 0;
      server.mergeChosen();
      if (slot === this.#inherited) server.port.beganServing(slot);
    }
    if (this.#chosen !== undefined) this.#confirmRounds();
  }

  #confirmRounds(): void {
    const isConfirmed = (round: number): boolean =>
      round <= this.#round && this.#isMajority((other) => other.round >= round);
    for (const [round, sentMs] of this.#unconfirmed) {
      if (!isConfirmed(round)) break;
      this.#unconfirmed.delete(round);
      this.#confirmedAtMs = sentMs;
    }
    const waiting = this.#reads.findIndex(({ round }) => !isConfirmed(round));
    for (const { done } of this.#reads.splice(0, waiting < 0 ? Infinity : waiting)) done(true);
  }

  #isMajority(agrees: (other: Progress) => boolean): boolean {
    return hasMajority(
      this.#slot.seating,
      (id) => id === this.#server.self.id || agrees(must(this.#others.get(id))),
    );
  }

  #wasHeard(seatId: string, withinMs: number): boolean {
    const { self, clock } = this.#server;
    return seatId === self.id || clock.ms - (this.#others.get(seatId)?.heardMs ?? -Infinity) < withinMs;
  }
}
