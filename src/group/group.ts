import { must, unreachable } from '../kernel/assert.ts';
import { Follower } from './follower.ts';
import { HeadQuestions } from './head-questions.ts';
import { Leader, type Standby } from './leader.ts';
import type { GroupMessage, Offer } from './messages.ts';
import { Server, type GroupOptions } from './server.ts';
import { hasMajority, isOlder, isSeated, seatsOf, type Seat, type Slot, type SlotId } from './slot.ts';
import type { Spares } from './spares.ts';
import { electionBackoff, leaderlessMsMax, majorityMsMax, silenceMsMax, silenceMsMin } from './timing.ts';
import { assertRule } from './rules.ts';

interface Candidate {
  readonly kind: 'candidate';
  readonly isTrial: boolean;
  readonly votes: Set<string>;
}

/**
 * One server's part in a group. The group agrees on one batch at a time, and nothing enters its log before a majority has it on
 * disk. The election is Raft's, over a log of length one: the slot. Older batches are ordinary log entries, which replication
 * brings to whoever lacks them.
 *
 * This file has the ballots and the election; `Leader` and `Follower` have the rest. The numbered rules are in rules.ts.
 */
export class Group {
  readonly #server: Server;
  readonly #random: () => number;
  readonly #headQuestions: HeadQuestions;
  /** In the present ballot. Undefined: it waits for a leader. */
  #role: Leader | Follower | Candidate | undefined;
  /** The ballots since this server last knew that its slot was chosen. */
  #elections = 0;
  /** When a leader was last heard, and when this server stands unless one is: both on the listening clock. */
  #ledMs = 0;
  #standMs = 0;
  /** By ballot, for the last two: when its leader was last heard or, if that was this server, its majority. */
  readonly #heardMs = new Map<number, number>();

  constructor(options: GroupOptions) {
    this.#server = new Server(options);
    this.#random = options.random;
    this.#headQuestions = new HeadQuestions(this.#server, options.random);
    const isFounder = options.slot?.ballot === 0;
    if (!isFounder) this.#wait();
  }

  get id(): string {
    return this.#server.groupId;
  }

  get ballot(): number {
    return this.#server.ballot;
  }

  get slot(): Slot | undefined {
    return this.#server.slot;
  }

  /** Who leads the present ballot, as far as this server knows. */
  get leader(): Seat | undefined {
    if (this.#role?.kind === 'leader') return this.#server.self;
    const isHeard = this.#silentMs < silenceMsMax * this.#server.patience.factor;
    return this.#role?.kind === 'follower' && isHeard ? this.#role.leader : undefined;
  }

  /** Whether this server leads, and has all that was ever chosen. */
  get isServing(): boolean {
    return this.#leading?.head !== undefined;
  }

  /** Whether this server serves, or has taken all that its leader is known to have chosen. */
  get keepsUp(): boolean {
    return this.isServing || (this.#role?.kind === 'follower' && !this.#role.isBehind);
  }

  /** Whether a chosen slot has no seat for this server. Until it is chosen, the others may need this server as their leader. */
  get isRetired(): boolean {
    const { slot, isChosen, self } = this.#server;
    return slot !== undefined && isChosen && !isSeated(slot.seating, self.id);
  }

  /** At a serving leader: no other server had served in a later ballot at this time of the monotonic clock. */
  get confirmedAtMs(): number | undefined {
    return this.#leading?.confirmedAtMs;
  }

  /** Whether no leader was heard for longer than an election takes. */
  get isLeaderless(): boolean {
    return this.#silentMs >= this.silentMsMax;
  }

  /** How long the other servers may be silent before this server stops counting on them. */
  get silentMsMax(): number {
    return leaderlessMsMax * this.#server.patience.factor;
  }

  /** See `Leader.openMs`; 0 unless this server leads. */
  get openMs(): number {
    return this.#leading?.openMs ?? 0;
  }

  /** See `Server.diskMs`. */
  get diskMs(): number {
    return this.#server.diskMs;
  }

  /** Undefined unless this server leads. */
  get spares(): Spares | undefined {
    return this.#leading?.spares;
  }

  /** When `advance` must be called at the latest, on the monotonic clock. */
  get nextTickMs(): number {
    const { port, clock } = this.#server;
    return clock.nextTickMs(port.isReady() ? (this.#leading?.dueMs ?? this.#standMs) : Infinity);
  }

  get #leading(): Leader | undefined {
    return this.#role?.kind === 'leader' ? this.#role : undefined;
  }

  get #silentMs(): number {
    return this.#leading === undefined ? this.#server.clock.ms - this.#ledMs : 0;
  }

  /** See `Leader.isUnchallenged`. */
  isUnchallenged(nowMs: number): boolean {
    return this.#leading?.isUnchallenged(nowMs) === true;
  }

  /** See `Leader.tell`. */
  tell(nodeId: string): void {
    this.#leading?.tell(nodeId);
  }

  /** Empty unless this server leads. */
  standbys(): readonly Standby[] {
    return this.#leading?.standbys() ?? [];
  }

  /** `done` gets true once this server has merged all that was chosen before this call; false if it does not lead. */
  confirm(done: (isConfirmed: boolean) => void): void {
    if (this.#leading === undefined) done(false);
    else this.#leading.confirm(done);
  }

  /** `done` gets the seq up to which the leader has merged the log, without a majority's word; undefined if none responds. */
  askHead(done: (head: number | undefined) => void): void {
    this.#headQuestions.ask(done);
  }

  /** Returns false if this server does not serve, if a change is under way, or if too few of these seats respond. */
  changeSeats(seats: readonly Seat[]): boolean {
    return this.#leading?.changeSeats(seats) === true;
  }

  receive(message: GroupMessage, nowMs: number): void {
    const server = this.#server;
    server.clock.read(nowMs);
    // Rule 10: the message may be for the database that this server had before.
    if (message.group !== server.groupId || message.to !== server.self.id || !server.port.isReady()) return;
    this.#noteSilence(message);
    if (message.ballot > server.ballot) {
      this.#leading?.deposed();
      this.#enterBallot(message.ballot, null);
    }
    // Rule 3.
    if (message.ballot === server.ballot) this.#handle(message);
    else if (message.kind !== 'outdated') server.send(message.from, { kind: 'outdated' });
  }

  /**
   * Looks at a message that has to wait for this server's disk, so that a slow disk is not taken for a dead server. It writes
   * nothing, and all that it sends may leave at once. The message must still be given to `receive`.
   */
  overhear(message: GroupMessage, nowMs: number): void {
    const server = this.#server;
    server.clock.read(nowMs);
    if (message.to !== server.self.id || message.ballot !== server.ballot || !server.port.isReady()) return;
    this.#noteSilence(message);
    if (message.kind === 'held') this.#leading?.overhear(message.from, message);
    if (message.kind === 'head-ask') this.#leading?.tellHead(message.from, message.id);
    if (message.kind !== 'offer' || this.#role?.kind !== 'follower') return;
    this.#ledMs = server.clock.ms;
    this.#wait();
    this.#role.overhear(message);
  }

  /** Takes the place of `advance` during a long flush. As `overhear`, it writes nothing. */
  whileFlushing(waitedMs: number, nowMs: number): void {
    const server = this.#server;
    server.clock.read(nowMs);
    server.flushHasTaken(waitedMs);
    this.#leading?.whileFlushing(waitedMs);
    // A candidate's requests, and a voter's answer, have not left yet.
    if (this.#role?.kind !== 'follower') this.#wait();
  }

  /** Does what is due. Call it for each tick, and at the end of each transaction. */
  advance(nowMs: number): void {
    const server = this.#server;
    server.clock.read(nowMs);
    if (server.port.isReady()) {
      if (this.#role?.kind === 'follower') this.#role.advance();
      if (this.#leading === undefined && server.clock.ms >= this.#standMs) this.#stand(true);
      if (this.#leading?.advance() === false) this.#stepDown();
      if (server.isChosen && server.slot?.ballot === server.ballot) this.#elections = 0;
    }
    const head = this.#leading?.head;
    if (head !== undefined || this.isLeaderless) this.#headQuestions.answerAll(head);
    this.#headQuestions.advance(this.#role?.kind === 'follower' ? this.#role.leader : undefined);
  }

  #handle(message: GroupMessage): void {
    const { from } = message;
    assertRule(3, message.ballot === this.ballot);
    assertRule(10, message.to === this.#server.self.id);
    switch (message.kind) {
      case 'offer':
        return this.#offered(from, message);
      case 'held':
        return this.#leading?.held(from, message);
      case 'candidacy':
        return this.#consider(from, message.slot, message.isTrial);
      case 'vote':
        return this.#countVote(from, message.isTrial);
      case 'handover':
        return this.#stand(false);
      case 'head-ask':
        return this.#leading?.tellHead(from, message.id);
      case 'head-tell':
        return this.#headQuestions.told(message.id, message.head);
      case 'outdated':
        return undefined;
      default:
        return unreachable(message);
    }
  }

  #noteSilence({ kind, ballot }: GroupMessage): void {
    if (kind !== 'offer' && (kind !== 'held' || this.#leading !== undefined)) return;
    const { clock, patience } = this.#server;
    patience.silenceEnded(clock.ms - (this.#heardMs.get(ballot) ?? clock.ms));
    this.#heardMs.set(ballot, clock.ms);
    if (this.#heardMs.size > 2) this.#heardMs.delete(Math.min(...this.#heardMs.keys()));
  }

  #stepDown(): void {
    const { ballot, clock, patience } = this.#server;
    if (this.standbys().every(({ isSilent }) => isSilent))
      this.#heardMs.set(ballot, clock.ms - majorityMsMax * patience.factor);
    this.#become(undefined);
  }

  #offered(leader: Seat, offer: Offer): void {
    // No leader offers a slot of another ballot, or one without seats.
    if (offer.slot !== null && (offer.slot.ballot !== this.ballot || offer.slot.seating.length === 0)) return;
    const follower = this.#role?.kind === 'follower' ? this.#role : new Follower(this.#server, leader);
    this.#become(follower);
    this.#ledMs = this.#server.clock.ms;
    if (offer.chosen > 0) this.#elections = 0;
    this.#wait();
    follower.offered(offer);
  }

  /** A trial comes first, so that a server that was cut off does not depose a leader whom the others hear. */
  #stand(isTrial: boolean): void {
    const server = this.#server;
    const { slot, self, port } = server;
    if (slot === undefined || this.isRetired || !port.mayLead()) return this.#wait();
    if (!isTrial) this.#enterBallot(server.ballot + 1, self.id);
    this.#become({ kind: 'candidate', isTrial, votes: new Set() });
    this.#wait();
    for (const seat of seatsOf(slot.seating)) {
      if (seat.id !== self.id)
        server.send(seat, { kind: 'candidacy', isTrial, slot: { ballot: slot.ballot, number: slot.number } });
    }
    this.#countVote(self, isTrial);
  }

  #consider(candidate: Seat, slot: SlotId, isTrial: boolean): void {
    const server = this.#server;
    // Rule 2.
    if (isOlder(slot, server.slot)) return;
    if (isTrial) {
      if (this.leader !== undefined && this.#silentMs < server.presentMs) return;
    } else {
      // Rule 1.
      if (server.votedFor !== null && server.votedFor !== candidate.id) return;
      server.voteFor(candidate, slot);
      this.#wait();
    }
    server.send(candidate, { kind: 'vote', isTrial });
  }

  #countVote(voter: Seat, isTrial: boolean): void {
    const role = this.#role;
    if (role?.kind !== 'candidate' || role.isTrial !== isTrial) return;
    role.votes.add(voter.id);
    if (!hasMajority(must(this.#server.slot).seating, (id) => role.votes.has(id))) return;
    if (isTrial) this.#stand(false);
    else this.#become(new Leader(this.#server, role.votes, electionBackoff(this.#elections)));
  }

  #enterBallot(ballot: number, votedFor: string | null): void {
    this.#server.vote(ballot, votedFor);
    this.#elections += 1;
    this.#become(undefined);
  }

  #become(role: Leader | Follower | Candidate | undefined): void {
    const deposed = this.#leading;
    this.#role = role;
    if (deposed === undefined) return;
    this.#ledMs = this.#server.clock.ms;
    this.#wait();
    deposed.end();
  }

  #wait(): void {
    const silenceMs = silenceMsMin + (silenceMsMax - silenceMsMin) * this.#random();
    const { clock, patience, diskMs } = this.#server;
    // An election takes two flushes at other servers, whose disks may be as slow as this one.
    const flushesMs = this.#role?.kind === 'follower' ? 0 : 2 * diskMs;
    this.#standMs =
      clock.ms +
      Math.min(flushesMs, 5 * silenceMsMax) +
      silenceMs * patience.factor * electionBackoff(this.#elections);
  }
}
