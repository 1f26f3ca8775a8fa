import { sameEndpoint, type Endpoint } from '../wire/endpoint.ts';
import { PushPullScheduler } from './push-pull-scheduler.ts';
import type { Coordinate } from './coordinates.ts';
import { SwimCore } from './core.ts';
import type { SwimEffect, SwimStats } from './effects.ts';
import { isLive, type Member, type MemberFacts } from './member.ts';
import type { SwimMessage } from './messages.ts';
import { MembershipDiff } from './membership-diff.ts';
import { Prober } from './prober.ts';
import { startReaping } from './reaper.ts';
import type { SwimOptions } from './options.ts';
import { PushPullExchange } from './push-pull-exchange.ts';
import type { Timer } from './timers.ts';

/** A timer that runs later than this after its time shows that the process was stopped, or too busy. */
const latenessMs = 150;
/** After so long a stop the pool may have changed: this member compares with another one. */
const longPauseMs = 3000;

/**
 * Membership of one pool, as one member runs it: SWIM (Das et al., 2002) with Lifeguard, and Serf's way of leaving. A
 * machine: calls and messages go in, effects come out; time and randomness are arguments. All times are milliseconds of
 * one monotonic clock.
 */
export class Swim {
  readonly #core: SwimCore;
  readonly #prober: Prober;
  readonly #exchange: PushPullExchange;
  readonly #diff: MembershipDiff;
  readonly #scheduler: PushPullScheduler;
  #gossipTimer: Timer | null = null;
  /** No gossip is sent before this time. */
  #gossipMs = -Infinity;
  /** Tokens of the calls of `leave` that are not answered yet. */
  #leaving: number[] = [];

  constructor(options: SwimOptions) {
    const core = new SwimCore(options);
    this.#core = core;
    this.#prober = new Prober(core);
    this.#diff = new MembershipDiff(core, this.#prober);
    this.#exchange = new PushPullExchange(core, this.#prober, this.#diff);
    this.#scheduler = new PushPullScheduler(core, this.#exchange);
    core.onBroadcast = () => this.#armGossip();
    core.onNeedSync = () => this.#scheduler.compareSoon(1000);
    core.onReturned = ({ facts }) => this.#scheduler.onReturned(facts.endpoint);
    core.onChanged = () => this.#scheduler.onChanged();
    this.#scheduler.onStandDown = () => this.#leave(null);
    this.#prober.start();
    this.#scheduler.start();
    startReaping(core);
    this.#armGossip();
  }

  /** Takes a message of another member; answers go to `from`. */
  receive(from: Endpoint, message: SwimMessage, nowMs: number): void {
    this.#advance(nowMs);
    if (this.#core.stopped) return;
    switch (message.kind) {
      case 'ping':
        this.#heard(from, message);
        return this.#prober.onPing(from, message);
      case 'ack':
        this.#heard(from, message);
        if (!this.#exchange.onAck(message.seq, message.run)) this.#prober.onAck(message);
        return;
      case 'ping-req':
        return this.#prober.onPingReq(from, message);
      case 'nack':
        return this.#prober.onNack(message.seq);
      case 'gossip':
        return this.#heard(from, message);
      case 'push-pull':
        return this.#exchange.onPushPull(from, message);
      case 'push-pull-reply':
        return this.#exchange.onReply(message);
      case 'refusal':
        return this.#exchange.onRefusal(from, message);
      case 'summary':
        return this.#diff.onSummary(from, message);
      case 'want':
        return this.#diff.onWant(from, message.ids);
      case 'members':
        return this.#diff.onMembers(from, message.sender, message.updates);
    }
  }

  /** The answer to a probe without updates. It changes nothing here. Undefined: the probe is not to be answered. */
  bareAck(ping: Extract<SwimMessage, { kind: 'ping' }>): SwimMessage | undefined {
    return this.#core.stopped ? undefined : this.#prober.bareAck(ping);
  }

  tick(nowMs: number): void {
    this.#advance(nowMs);
    const { timers, roster, stopped } = this.#core;
    if (stopped) return;
    timers.runDue(this.#core.nowMs);
    if (roster.liveCount <= 1 && roster.failedCount > 0) this.#scheduler.reconnect();
  }

  /** When `tick` is to be called; Infinity: not until something else is. */
  get nextTickMs(): number {
    return this.#core.timers.nextMs + this.#core.pausedMs;
  }

  /** A message to this endpoint was lost, because the stream broke or could not be opened. */
  undeliverable(to: Endpoint, reason: string, nowMs: number): void {
    this.#advance(nowMs);
    this.#exchange.undeliverable(to, reason);
  }

  /**
   * Joins a pool through these members. Answered by a `join-result` with this token, within the profile's
   * `streamTimeoutMs`.
   */
  join(endpoints: readonly Endpoint[], token: number, nowMs: number): void {
    this.#advance(nowMs);
    if (this.#core.stopped) {
      const failures = endpoints.map((endpoint) => ({ endpoint, reason: 'this gateway has left' }));
      this.#core.effect({ kind: 'join-result', token, joined: 0, failures });
    } else this.#scheduler.join(endpoints, token);
  }

  /** Leaves the pool permanently. Answered by a `left` with this token. */
  leave(token: number, nowMs: number): void {
    this.#advance(nowMs);
    this.#leave(token);
  }

  /**
   * Serf's RemoveFailedNode: a failed member becomes left; with `prune` all members forget it, also one that had left.
   * With a suspect this happens once it has failed. A live member stays.
   */
  forceLeave(name: string, prune: boolean, nowMs: number): 'done' | 'unknown' {
    this.#advance(nowMs);
    const member = this.member(name);
    if (member === undefined) return 'unknown';
    this.#core.forceOut(member.facts.id, prune);
    return 'done';
  }

  /** A request to this member got no response. In a large pool its next probe may be minutes away. */
  doubtLink(id: string): void {
    const member = this.memberById(id);
    if (member !== undefined) this.#prober.doubtLink(member);
  }

  /** Changes what the others know of this member. The id must stay the same. */
  updateSelf(facts: MemberFacts, nowMs: number): void {
    this.#advance(nowMs);
    if (!this.#core.leaving) this.#core.updateSelf(facts);
  }

  /** Sets or removes one tag of this member. */
  setTag(name: string, value: string | undefined, nowMs: number): void {
    const { [name]: _, ...others } = this.self.facts.tags;
    this.updateSelf(
      { ...this.self.facts, tags: value === undefined ? others : { ...others, [name]: value } },
      nowMs,
    );
  }

  takeEffects(): readonly SwimEffect[] {
    return this.#core.takeEffects();
  }

  // ---- reads ----

  /**
   * All members by name, with those that failed or left until they are forgotten. The same list while nothing changes.
   */
  members(): readonly Member[] {
    return this.#core.roster.sorted();
  }

  get self(): Member {
    return this.#core.self;
  }

  /** See `SwimCore.declaredFailed`. */
  get declaredFailedMs(): number {
    return this.#core.declaredFailed.atMs;
  }

  /** Members that are alive or suspect, this one included. */
  liveCount(): number {
    return this.#core.roster.liveCount;
  }

  member(name: string): Member | undefined {
    return this.#core.roster.byName(name.toLowerCase());
  }

  memberById(id: string): Member | undefined {
    return this.#core.roster.get(id);
  }

  memberAt(endpoint: Endpoint): Member | undefined {
    for (const member of this.#core.roster.all())
      if (sameEndpoint(member.facts.endpoint, endpoint)) return member;
    return undefined;
  }

  /** Sets the cluster of a gateway that founded one. Does nothing when it belongs to one already. */
  found(cluster: string): void {
    if (this.#core.cluster === '') this.#core.cluster = cluster;
  }

  /** Empty while this gateway belongs to none. */
  cluster(): string {
    return this.#core.cluster;
  }

  /** Equal for members that hold the same membership. */
  digest(): number {
    return this.#core.roster.digest;
  }

  coordinate(): Coordinate {
    return this.#core.roundTrips.coordinate;
  }

  /** The last coordinate that the member of this name has sent. */
  coordinateOf(name: string): Coordinate | undefined {
    const member = this.member(name);
    if (member === undefined) return undefined;
    const { id } = member.facts;
    return id === this.#core.selfId ? this.coordinate() : this.#core.roundTrips.coordinateOf(id);
  }

  /** Whether a member of another region has counted as alive for this long without answering this one directly. */
  isLinkDown(id: string, forMs: number): boolean {
    return this.#prober.isLinkDown(id, forMs);
  }

  /** Smoothed round trip to a member that was probed. */
  rttMs(id: string): number | undefined {
    return this.#core.roundTrips.measured(id)?.smoothedMs;
  }

  /** Round trip by coordinates. */
  estimateRttMs(id: string): number | undefined {
    return this.#core.roundTrips.estimatedMs(id);
  }

  stats(): SwimStats {
    const { counters, broadcasts, awareness, roundTrips } = this.#core;
    return {
      ...counters,
      dropped: counters.dropped + broadcasts.overflowed,
      coordinatesRejected: roundTrips.rejected,
      coordinateResets: roundTrips.resets,
      queue: broadcasts.size,
      health: awareness.score,
    };
  }

  // ---- inside ----

  /**
   * Sets the time. When the call comes much later than `nextTickMs`, this process was stopped: that time is not
   * counted, since other members must not be suspected for responses that this process could not read.
   */
  #advance(nowMs: number): void {
    const core = this.#core;
    const lateMs = nowMs - this.nextTickMs;
    if (lateMs > latenessMs) {
      core.pausedMs += lateMs;
      core.counters.pauses += 1;
      if (lateMs > longPauseMs) {
        core.awareness.add(1);
        core.longPauseAtMs = core.nowMs;
        this.#scheduler.compareSoon(100);
      }
    }
    // Against rounding: at `nextTickMs` the next timer is due.
    const dueMs = this.nextTickMs <= nowMs ? core.timers.nextMs : -Infinity;
    core.nowMs = Math.max(core.nowMs, nowMs - core.pausedMs, dueMs);
  }

  #heard(
    from: Endpoint,
    { kind, sender, updates }: Extract<SwimMessage, { kind: 'ping' | 'ack' | 'gossip' }>,
  ): void {
    const core = this.#core;
    for (const update of updates) core.apply(update, 'gossip', sender);
    const member = core.roster.get(sender);
    if (member !== undefined && isLive(member)) return;
    // A failed member first gets the accusation, with the next ping or ack. Mostly it refutes that.
    if (member?.state === 'failed' && kind !== 'ack') return;
    if (core.leaving || updates.some(({ id, state }) => id === sender && state === 'left')) return;
    if (this.#exchange.refuseReplaced(from, sender, 0)) return;
    // The sender runs, although it is gone or unknown here. An old accusation makes it refute nothing, so both must compare.
    if (member === undefined) core.counters.unknownUpdates += 1;
    this.#scheduler.compareWith(from);
  }

  #armGossip(): void {
    const core = this.#core;
    if (this.#gossipTimer !== null || core.stopped) return;
    this.#gossipTimer = core.timers.at(Math.max(core.nowMs, this.#gossipMs), () => {
      this.#gossipTimer = null;
      const { gossipIntervalMs, probeIntervalMs } = core.profile;
      this.#gossipMs = core.nowMs + (this.#prober.gossip() ? gossipIntervalMs : probeIntervalMs);
      if (core.broadcasts.size > 0) this.#armGossip();
    });
  }

  #leave(token: number | null): void {
    const core = this.#core;
    if (token !== null) this.#leaving.push(token);
    const end = (): void => {
      if (!core.stopped) {
        core.stop();
        this.#exchange.abandon('this gateway has left');
      }
      for (const each of this.#leaving.splice(0)) core.effect({ kind: 'left', token: each });
    };
    if (core.stopped) return end();
    if (core.leaving) return;
    const { leaveTimeoutMs, leavePropagateMs } = core.profile;
    core.leave(() => core.timers.at(core.nowMs + leavePropagateMs, end));
    if (core.roster.liveCount === 0) end();
    else core.timers.at(core.nowMs + leaveTimeoutMs, end);
  }
}
