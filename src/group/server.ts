import type { Body } from './messages.ts';
import type { GroupPort } from './port.ts';
import { noVote, type Seat, type Slot, type Vote } from './slot.ts';
import { ListeningClock, Patience, presentMs } from './timing.ts';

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

/** For so long a server tells its leader of a slow flush. */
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

  vote(ballot: number, votedFor: string | null): void {
    this.#vote = { ballot, votedFor };
    this.port.saveVote(this.#vote);
  }

  take(slot: Slot): void {
    this.#slot = slot;
    this.#isChosen = false;
    this.port.saveSlot(slot);
  }

  mergeChosen(): void {
    if (this.#slot === undefined || this.#isChosen) return;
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
