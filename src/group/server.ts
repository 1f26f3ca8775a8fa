import type { Body } from './messages.ts';
import type { GroupPort } from './port.ts';
import { isOlder, noVote, type Seat, type Slot, type SlotId, type Vote } from './slot.ts';
import { ListeningClock, Patience, presentMs } from './timing.ts';
import { assertRule } from './rules.ts';

export interface GroupOptions {
  /** The group's node id. */
  readonly id: string;
  readonly self: Seat;
  /** As last saved. */
  readonly vote: Vote | undefined;
  readonly slot: Slot | undefined;
  readonly port: GroupPort;
  readonly random: () => number;
  readonly nowMs: number;
  /** Multiplies all waits for other servers. Default: 1. */
  readonly multiplier?: number;
}

/** For this long a server tells its leader of a slow flush. */
const slowDiskMemoryMs = 5000;

/** What a server has in every role. Its vote and its slot change only together with their stored copies. */
export class Server {
  readonly groupId: string;
  readonly self: Seat;
  readonly port: GroupPort;
  readonly clock: ListeningClock;
  readonly patience: Patience;
  #slowFlush = { ms: 0, atMs: 0 };
  #vote: Vote;
  #slot: Slot | undefined;
  #isChosen = false;

  constructor(options: GroupOptions) {
    this.groupId = options.id;
    this.self = options.self;
    this.port = options.port;
    this.clock = new ListeningClock(options.nowMs);
    this.patience = new Patience(options.multiplier ?? 1, this.clock);
    this.#vote = options.vote ?? noVote;
    this.#slot = options.slot;
  }

  get ballot(): number {
    return this.#vote.ballot;
  }

  get votedFor(): string | null {
    return this.#vote.votedFor;
  }

  get slot(): Slot | undefined {
    return this.#slot;
  }

  /** Whether the slot is known to be chosen. It is merged then. A restart forgets this. */
  get isChosen(): boolean {
    return this.#isChosen;
  }

  /** See `presentMs`. */
  get presentMs(): number {
    return presentMs * this.patience.factor;
  }

  /** How long the slowest flush of the last seconds took, or has taken so far; 0 if all were fast. */
  get diskMs(): number {
    return this.clock.ms - this.#slowFlush.atMs < slowDiskMemoryMs ? this.#slowFlush.ms : 0;
  }

  flushHasTaken(ms: number): void {
    if (ms >= this.diskMs) this.#slowFlush = { ms: Math.ceil(ms), atMs: this.clock.ms };
  }

  voteFor(candidate: Seat, itsSlot: SlotId): void {
    assertRule(2, !isOlder(itsSlot, this.#slot));
    this.vote(this.ballot, candidate.id);
  }

  vote(ballot: number, votedFor: string | null): void {
    assertRule(3, ballot >= this.ballot);
    assertRule(1, ballot > this.ballot || this.votedFor === null || this.votedFor === votedFor);
    this.#vote = { ballot, votedFor };
    this.port.saveVote(this.#vote);
  }

  takeOffered(slot: Slot, leader: Seat): void {
    // The port judges rules 4 and 5 at once. A slot that rests on no other log can only break rule 4.
    assertRule(slot.restsOn.length === 0 ? 4 : 5, this.port.hasBasis(slot, leader));
    this.take(slot);
  }

  take(slot: Slot): void {
    assertRule(3, slot.ballot === this.ballot && !isOlder(slot, this.#slot));
    this.#slot = slot;
    this.#isChosen = false;
    this.port.saveSlot(slot);
  }

  /** `chosen`: the number of the last slot that is known to be chosen in this ballot. */
  mergeChosen(chosen: number): void {
    if (this.#slot === undefined || this.#isChosen) return;
    assertRule(6, this.#slot.ballot === this.ballot && this.#slot.number <= chosen);
    this.#isChosen = true;
    this.port.merge(this.#slot);
  }

  send(to: Seat, body: Body, isEarly = false): void {
    this.port.send(
      to,
      { ...body, group: this.groupId, from: this.self, to: to.id, ballot: this.ballot },
      isEarly,
    );
  }
}
