import { sameEndpoint, type Endpoint } from '../wire/endpoint.ts';
import type { SwimCore } from './core.ts';
import { isLive, type Member, type MemberFacts } from './member.ts';
import { gossipBytes, pingBytes, type MemberUpdate, type SwimMessage } from './messages.ts';
import type { Timer } from './timers.ts';
import type { Channel } from '../wire/channel.ts';

type Ack = Extract<SwimMessage, { kind: 'ack' }>;
type Ping = Extract<SwimMessage, { kind: 'ping' }>;
type PingReq = Extract<SwimMessage, { kind: 'ping-req' }>;

interface Probe {
  readonly member: Member;
  readonly sentMs: number;
  /** `SwimCore.pausedMs` at the time: a round trip during which this process was stopped measures nothing. */
  readonly pausedMs: number;
  /**
   * `direct`, `indirect`: as in SWIM. `over`: given up; a late answer is still measured. `failed`: sent to a failed
   * member, nothing follows from silence.
   */
  phase: 'direct' | 'indirect' | 'over' | 'failed';
  /** Members that were asked to ping it too, and how many of them reported that they got no answer. */
  helpers: number;
  nacks: number;
  timer: Timer;
}

/** A ping that this member sends for another one. */
interface Relay {
  /** The seq of the request. */
  readonly seq: number;
  readonly requester: Endpoint;
  readonly target: string;
}

/** Pings for others at one time. */
const relaysMax = 1024;
/** With this many probes open no failed member is pinged. */
const probesMax = 256;
/** How long a probe that was given up can still be answered. */
const lateMs = 10_000;
/** A member whose round trip was never measured may be far away: it has this many times the profile's timeout. */
const unmeasuredFactor = 3;
/** A member that failed longer ago than this is only looked for, as removed ones are. */
const recentlyFailedMs = 600_000;
/** About this many members of a pool look for each of those failed members, and each looks for this many at most. */
const [seekers, soughtMax] = [3, 64];

/** After this many failed probes of other regions in a row, this region may be cut off. */
const cutOffFailures = 2;

/**
 * The failure detector: probes one member after another (SWIM §3.1, with Lifeguard's nacks and memberlist's stream
 * ping).
 */
export class Prober {
  readonly #core: SwimCore;
  readonly #probes = new Map<number, Probe>();
  readonly #relays = new Map<number, Relay>();
  /** Rounds since the last probe. */
  #rounds = 0;
  /** By id: since when live members of other regions have not responded directly, and when they last counted as alive. */
  readonly #silences = new Map<string, { readonly sinceMs: number; aliveMs: number }>();
  /** Probes of other regions that have failed since one was answered. */
  #farFailures = 0;
  #sweptMs = -Infinity;
  #soughtMs = -Infinity;

  constructor(core: SwimCore) {
    this.#core = core;
    core.onRumour = (member, accusation) => this.#checkRumour(member, accusation);
  }

  start(): void {
    const core = this.#core;
    core.timers.at(core.nowMs + core.random() * core.profile.probeIntervalMs, () => this.#round());
  }

  #round(): void {
    const core = this.#core;
    core.timers.at(core.nowMs + core.profile.probeIntervalMs, () => this.#round());
    this.#pingSomeFailed();
    this.#seek();
    this.#checkLinks();
    // A member that is probably slow itself probes less often.
    this.#rounds += 1;
    if (this.#rounds <= core.awareness.score) return;
    this.#rounds = 0;
    const target = core.roster.nextToProbe(core.random);
    if (target !== undefined) this.probe(target);
  }

  probe(member: Member): void {
    const core = this.#core;
    const seq = core.nextSeq;
    core.counters.probes += 1;
    const probe = this.#track(seq, member, 'direct');
    probe.timer = core.timers.at(core.nowMs + this.directTimeoutMs(member.facts.id), () =>
      this.#indirect(seq, probe),
    );
    this.#ping(seq, member, 'packet');
  }

  /** Pings a member of another region in every round, until it responds directly. Its silence raises no suspicion. */
  doubtLink(member: Member): void {
    const { id } = member.facts;
    const { nowMs } = this.#core;
    if (this.#core.isFar(member) && !this.#silences.has(id))
      this.#silences.set(id, { sinceMs: nowMs, aliveMs: nowMs });
  }

  /** See `Swim.isLinkDown`. */
  isLinkDown(id: string, forMs: number): boolean {
    const { nowMs, roster, profile } = this.#core;
    const silence = this.#silences.get(id);
    const member = silence && roster.get(id);
    if (silence === undefined || member === undefined || !isLive(member)) return false;
    // A suspected member may be dead, so only its silence up to the suspicion counts against the link.
    const untilMs = member.state === 'alive' ? nowMs : silence.aliveMs;
    return untilMs - silence.sinceMs >= Math.max(forMs, 3 * profile.probeIntervalMs);
  }

  #checkLinks(): void {
    const core = this.#core;
    for (const [id, silence] of this.#silences) {
      const member = core.roster.get(id);
      if (member === undefined || !isLive(member)) {
        this.#silences.delete(id);
        continue;
      }
      if (member.state === 'alive') silence.aliveMs = core.nowMs;
      const seq = core.nextSeq;
      this.#giveUp(seq, this.#track(seq, member, 'over'));
      this.#ping(seq, member, 'stream');
    }
  }

  /** Tells a neighbour of the accusation, so that it can refute it, and finds out whether it is true. */
  #checkRumour(member: Member, accusation: MemberUpdate): void {
    const { id, endpoint } = member.facts;
    for (const { member: probed, phase } of this.#probes.values())
      if (probed.facts.id === id && (phase === 'direct' || phase === 'indirect')) return;
    this.#core.send(endpoint, 'packet', { kind: 'gossip', sender: this.#core.selfId, updates: [accusation] });
    this.probe(member);
  }

  /** How long a direct answer of this member may take. */
  directTimeoutMs(id: string): number {
    const core = this.#core;
    const { probeTimeoutMs } = core.profile;
    const measured = core.roundTrips.measured(id);
    const estimated = core.roundTrips.estimatedMs(id);
    let timeoutMs = probeTimeoutMs * unmeasuredFactor;
    if (measured !== undefined) timeoutMs = measured.smoothedMs + 4 * measured.variationMs + 50;
    else if (estimated !== undefined && core.roundTrips.coordinate.error < 0.5)
      timeoutMs = 2 * estimated + 100;
    return core.awareness.scale(Math.max(probeTimeoutMs, timeoutMs));
  }

  /** Pings a failed member. If it is alive, the ping tells it that it is considered failed, and it refutes that. */
  pingFailed(member: Member): void {
    const core = this.#core;
    if (this.#probes.size >= probesMax) return;
    const seq = core.nextSeq;
    const probe = this.#track(seq, member, 'failed');
    probe.timer = core.timers.at(core.nowMs + lateMs, () => this.#probes.delete(seq));
    this.#ping(seq, member, 'packet');
  }

  /**
   * The pool as a whole pings each failed member about once per probe interval, so that a healed network is noticed at
   * once for the price of a small packet. A member that is alone pings several.
   */
  #pingSomeFailed(): void {
    const core = this.#core;
    const { failedCount, liveCount } = core.roster;
    if (failedCount === 0) return;
    const pings = liveCount <= 1 ? 3 : core.random() < failedCount / liveCount ? 1 : 0;
    for (let i = 0; i < pings; i++) {
      const member = core.roster.pickFailed(core.random);
      if (member === undefined) return;
      if (!this.#isLongGone(member.facts)) this.pingFailed(member);
    }
  }

  #isLongGone({ id }: MemberFacts): boolean {
    return this.#core.nowMs - (this.#core.roster.goneSinceMs(id) ?? 0) >= recentlyFailedMs;
  }

  /** Pings removed members, and those that failed long ago. Only that very gateway responds, and then both compare memberships. */
  #seek(): void {
    const core = this.#core;
    const { roster, nowMs } = core;
    if (nowMs - this.#soughtMs < core.profile.reconnectIntervalMs || core.leaving) return;
    this.#soughtMs = nowMs;
    const share = Math.min(seekers / roster.liveCount, soughtMax / roster.failedCount);
    for (const [id] of roster.gone()) {
      const member = roster.get(id);
      if (member?.state === 'failed' && this.#isLongGone(member.facts) && core.random() < share)
        this.pingFailed(member);
    }
    for (const { facts, isSought } of core.removed.list(nowMs)) {
      const isReused = (each: Member): boolean =>
        isLive(each) && sameEndpoint(each.facts.endpoint, facts.endpoint);
      if (isSought && !roster.sorted().some(isReused))
        this.ping(core.nextSeq, facts.id, facts.endpoint, 'packet');
    }
  }

  #track(seq: number, member: Member, phase: Probe['phase']): Probe {
    const { nowMs: sentMs, pausedMs } = this.#core;
    const probe: Probe = {
      member,
      sentMs,
      pausedMs,
      phase,
      helpers: 0,
      nacks: 0,
      timer: { atMs: 0, run: null },
    };
    this.#probes.set(seq, probe);
    return probe;
  }

  #ping(seq: number, member: Member, channel: Channel): void {
    this.ping(seq, member.facts.id, member.facts.endpoint, channel);
  }

  ping(seq: number, target: string, to: Endpoint, channel: Channel): void {
    const core = this.#core;
    const updates = core.piggyback(core.profile.packetBytesMax - pingBytes, core.accusation(target));
    core.send(to, channel, {
      kind: 'ping',
      seq,
      sender: core.selfId,
      target,
      stream: channel === 'stream',
      coordinate: core.roundTrips.coordinate,
      updates,
    });
  }

  #indirect(seq: number, probe: Probe): void {
    const core = this.#core;
    const { id, endpoint } = probe.member.facts;
    probe.phase = 'indirect';
    core.counters.indirectProbes += 1;
    const helpers = this.#helpers(id);
    const farMs = Math.max(
      core.roundTrips.ms(id) ?? 0,
      ...helpers.map((each) => core.roundTrips.ms(each.facts.id) ?? 0),
    );
    const { probeTimeoutMs, probeIntervalMs } = core.profile;
    const spentMs = core.nowMs - probe.sentMs;
    // Two round trips one after the other, and one more for a packet that the stream sends again.
    const waitMs = core.awareness.scale(Math.max(probeTimeoutMs, probeIntervalMs - spentMs, 3 * farMs + 100));
    probe.helpers = helpers.length;
    for (const helper of helpers) {
      const nackAfterMs = Math.max(waitMs / 4, 0.8 * waitMs - (core.roundTrips.ms(helper.facts.id) ?? 0));
      core.send(helper.facts.endpoint, 'packet', {
        kind: 'ping-req',
        seq,
        sender: core.selfId,
        target: id,
        endpoint,
        nackAfterMs: Math.round(Math.min(nackAfterMs, 600_000)),
      });
    }
    this.#ping(seq, probe.member, 'stream');
    probe.timer = core.timers.at(core.nowMs + waitMs, () => this.#fail(seq, probe));
  }

  /** Members near this one or near the way to the target, and a random one, so that they do not all share one path. */
  #helpers(target: string): readonly Member[] {
    const core = this.#core;
    const { indirectProbes } = core.profile;
    const candidates = core.roster.pick(
      4 * indirectProbes,
      (each) => each.state === 'alive' && each.facts.id !== target,
      core.random,
    );
    if (candidates.length <= indirectProbes) return candidates;
    const { region } = core.self.facts;
    const costs = new Map(
      candidates.map((each) => {
        const { id } = each.facts;
        const first = core.roundTrips.ms(id) ?? (each.facts.region === region ? 1 : 1000);
        return [each, first + (core.roundTrips.betweenMs(id, target) ?? 0)] as const;
      }),
    );
    const [random, ...others] = candidates as [Member, ...Member[]];
    const near = others.toSorted((a, b) => (costs.get(a) ?? 0) - (costs.get(b) ?? 0));
    return [random, ...near.slice(0, indirectProbes - 1)];
  }

  #fail(seq: number, probe: Probe): void {
    const core = this.#core;
    const { member, helpers, nacks } = probe;
    core.counters.probeFailures += 1;
    // Silence beyond the WAN is no sign that this member is slow.
    if (!core.isFar(member)) core.awareness.add(helpers > 0 ? Math.max(0, helpers - nacks) : 1);
    this.#giveUp(seq, probe);
    core.suspect(member.facts.id, member.incarnation);
    if (core.isFar(member)) this.#farFailed(member);
  }

  /** The few members of a cut-off region would need minutes to probe all others in turn. So they probe them all at once. */
  #farFailed(member: Member): void {
    const core = this.#core;
    if (++this.#farFailures < cutOffFailures) return;
    const live = core.roster.sorted().filter((each) => isLive(each) && each.facts.id !== core.selfId);
    // Gossip picks its receivers among all members, so hardly any of it reaches the neighbours now.
    const accusation = core.accusation(member.facts.id);
    if (accusation?.state === 'suspect') {
      for (const { facts } of live.filter((each) => !core.isFar(each)).slice(0, core.profile.gossipNodes))
        core.send(facts.endpoint, 'packet', { kind: 'gossip', sender: core.selfId, updates: [accusation] });
    }
    if (core.nowMs - this.#sweptMs < lateMs) return;
    this.#sweptMs = core.nowMs;
    for (const far of live.filter((each) => core.isFar(each)).slice(0, probesMax)) this.probe(far);
  }

  // ---- messages ----

  onPing(from: Endpoint, ping: Ping): void {
    const core = this.#core;
    const { sender, stream, coordinate } = ping;
    const ack = this.bareAck(ping);
    if (ack === undefined) {
      core.counters.malformed += 1;
      return;
    }
    if (core.roster.get(sender) !== undefined) core.roundTrips.learnCoordinate(sender, coordinate);
    const updates = core.piggyback(core.profile.packetBytesMax - pingBytes, core.accusation(sender));
    core.send(from, stream ? 'stream' : 'packet', { ...ack, updates });
  }

  /** See `Swim.bareAck`. */
  bareAck({ seq, target, stream }: Ping): Ack | undefined {
    const { selfId: sender, run, roundTrips } = this.#core;
    if (target !== sender) return undefined;
    return {
      kind: 'ack',
      seq,
      sender,
      run,
      stream,
      relayed: false,
      coordinate: roundTrips.coordinate,
      updates: [],
    };
  }

  onPingReq(from: Endpoint, { seq, target, endpoint, nackAfterMs }: PingReq): void {
    const core = this.#core;
    if (this.#relays.size >= relaysMax) {
      core.counters.dropped += 1;
      return;
    }
    const own = core.nextSeq;
    this.#relays.set(own, { seq, requester: from, target });
    core.timers.at(core.nowMs + nackAfterMs, () => {
      if (!this.#relays.has(own)) return;
      core.send(from, 'packet', { kind: 'nack', seq, sender: core.selfId });
      // An answer that comes later is still forwarded.
      core.timers.at(core.nowMs + nackAfterMs, () => this.#relays.delete(own));
    });
    this.ping(own, target, endpoint, 'packet');
  }

  onNack(seq: number): void {
    const probe = this.#probes.get(seq);
    if (probe !== undefined) probe.nacks = Math.min(probe.helpers, probe.nacks + 1);
  }

  onAck(ack: Ack): void {
    const core = this.#core;
    if (core.roster.get(ack.sender) !== undefined)
      core.roundTrips.learnCoordinate(ack.sender, ack.coordinate);
    const relay = this.#relays.get(ack.seq);
    if (relay?.target === ack.sender) {
      this.#relays.delete(ack.seq);
      core.send(relay.requester, 'packet', { ...ack, seq: relay.seq, relayed: true, updates: [] });
      return;
    }
    const probe = this.#probes.get(ack.seq);
    if (probe?.member.facts.id !== ack.sender) return;
    // Requests travel on the stream, which recovers later than packets do.
    if (ack.stream) this.#silences.delete(ack.sender);
    else if (ack.relayed && probe.phase === 'indirect') this.doubtLink(probe.member);
    const isMeasurement = !ack.relayed && !ack.stream && probe.pausedMs === core.pausedMs;
    if (isMeasurement) core.roundTrips.measure(ack.sender, core.nowMs - probe.sentMs, ack.coordinate);
    if (core.isFar(probe.member)) this.#farFailures = 0;
    core.restored.noteContact(core.nowMs);
    core.restored.endDoubt(ack.sender);
    if (probe.phase === 'direct' || probe.phase === 'indirect') {
      core.awareness.add(-1);
      if (ack.stream) core.counters.streamOnly += 1;
    }
    probe.timer.run = null;
    // After the direct answer the probe is over: a duplicate of it must not be measured. After an answer by another way
    // the direct one may still come, and is measured then.
    if (!ack.relayed && !ack.stream) this.#probes.delete(ack.seq);
    else this.#giveUp(ack.seq, probe);
  }

  #giveUp(seq: number, probe: Probe): void {
    probe.phase = 'over';
    probe.timer = this.#core.timers.at(this.#core.nowMs + lateMs, () => this.#probes.delete(seq));
  }

  // ---- gossip ----

  /**
   * Sends queued updates to a few random members, recently failed ones among them. False when there is no other member.
   */
  gossip(): boolean {
    const core = this.#core;
    const { gossipNodes, gossipToDeadMs, packetBytesMax } = core.profile;
    const { roster } = core;
    const wanted = (member: Member): boolean =>
      isLive(member) ||
      (member.state === 'failed' && core.nowMs - (roster.goneSinceMs(member.facts.id) ?? 0) < gossipToDeadMs);
    let sent = false;
    for (const member of roster.pick(gossipNodes, wanted, core.random)) {
      const updates = core.piggyback(packetBytesMax - gossipBytes);
      if (updates.length === 0) return true;
      sent = true;
      core.send(member.facts.endpoint, 'packet', { kind: 'gossip', sender: core.selfId, updates });
    }
    return sent;
  }
}
