import type { Held, Offer } from './messages.ts';
import type { Server } from './server.ts';
import { isOlder, type Seat, type Slot } from './slot.ts';

/** A standby's side of one ballot. It is dropped when the ballot rises, and with it an offer that was not taken. */
export class Follower {
  readonly kind = 'follower';
  readonly leader: Seat;
  readonly #server: Server;
  /** An offer that waits for what it rests on. */
  #kept: Slot | undefined;
  #chosen = 0;
  #round = 0;
  /** The newest slot among the offers that wait for this server's disk. */
  #overheard = 0;

  constructor(server: Server, leader: Seat) {
    this.#server = server;
    this.leader = leader;
  }

  offered({ round, chosen, acknowledged, slot }: Offer): void {
    const server = this.#server;
    if (acknowledged > this.#taken) return server.port.lostSlot();
    // An offer that repeats a round only tells what is chosen.
    const isAsked = round > this.#round || slot !== null;
    this.#round = Math.max(this.#round, round);
    this.#chosen = Math.max(this.#chosen, chosen);
    this.#mergeIfChosen();
    // Rule 3: a late offer must not replace a newer slot.
    if (slot !== null && isOlder(this.#kept ?? server.slot, slot)) this.#kept = slot;
    if (this.#takeKept() || isAsked) this.#answer();
  }

  /** Responds to an offer that has to wait for this server's disk. The answer confirms the ballot, and claims no slot. */
  overhear({ round, slot }: Offer): void {
    this.#overheard = Math.max(this.#overheard, slot?.number ?? 0);
    if (round > this.#round) this.#server.send(this.leader, { ...this.#held, round, taken: 0 }, true);
  }

  /** Whether the leader has chosen a slot that this server has not taken. */
  get isBehind(): boolean {
    return this.#chosen > this.#taken;
  }

  advance(): void {
    if (this.#takeKept()) this.#answer();
  }

  /** The number of the slot, if it is of this ballot. */
  get #taken(): number {
    const { slot, ballot } = this.#server;
    return slot?.ballot === ballot ? slot.number : 0;
  }

  /** Rules 4 and 5: the slot that is overwritten may be a needed copy, until the log has its entries. */
  #takeKept(): boolean {
    if (this.#kept === undefined || !this.#server.port.hasBasis(this.#kept, this.leader)) return false;
    this.#server.takeOffered(this.#kept, this.leader);
    this.#kept = undefined;
    this.#mergeIfChosen();
    return true;
  }

  /** Rule 6: only on the leader's word, which says nothing about a slot of another ballot. */
  #mergeIfChosen(): void {
    if (this.#taken > 0 && this.#taken <= this.#chosen) this.#server.mergeChosen(this.#chosen);
  }

  #answer(): void {
    this.#server.send(this.leader, this.#held);
  }

  get #held(): Held {
    const { port, diskMs } = this.#server;
    const received = Math.max(this.#kept?.number ?? this.#taken, this.#overheard);
    return {
      kind: 'held',
      round: this.#round,
      taken: this.#taken,
      received,
      mayLead: port.mayLead(),
      diskMs,
    };
  }
}
