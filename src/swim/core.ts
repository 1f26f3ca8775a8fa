import { sameEndpoint, type Endpoint } from '../wire/endpoint.ts';
import { must } from '../kernel/assert.ts';
import { admission } from './admission.ts';
import { Awareness } from './awareness.ts';
import { Broadcasts } from './broadcasts.ts';
import type { Channel } from '../wire/channel.ts';
import { memberEvents, newCounters, type SwimEffect } from './effects.ts';
import { IdentityConflicts } from './identity-conflicts.ts';
import { isLive, memberOf, nameKey, sameFacts, type Member, type MemberFacts } from './member.ts';
import { mergeMember, overrides, prunedUpdate, updateOf } from './merge.ts';
import { incarnationMax, updateBytes, type MemberUpdate, type SwimMessage } from './messages.ts';
import type { SwimOptions } from './options.ts';
import { retransmitLimit, type SwimProfile } from './profile.ts';
import { RemovedMembers } from './removed-members.ts';
import { RestoredMembers } from './restored-members.ts';
import { Roster } from './roster.ts';
import { RoundTrips } from './round-trips.ts';
import { Suspicions } from './suspicions.ts';
import { Timers } from './timers.ts';
import { UnsavedMembers } from './unsaved-members.ts';

/**
 * How an update reached this member: in a packet (`gossip`), as part of another member's whole membership (`sync`), or
 * from the member that it is about, when that joins (`direct`).
 */
type Via = 'gossip' | 'sync' | 'direct';

/**
 * The state that all parts of the machine share, and the rules by which updates of members change it. Time here is the
 * time that this process was running: it stands still while the process is stopped, so that no deadline passes unseen.
 */
export class SwimCore {
  readonly profile: SwimProfile;
  readonly random: () => number;
  readonly refuses: (facts: MemberFacts) => string | undefined;
  readonly roster: Roster;
  readonly timers = new Timers();
  readonly awareness: Awareness;
  readonly broadcasts: Broadcasts;
  readonly roundTrips: RoundTrips;
  readonly counters = newCounters();
  /** A random number that tells this process from another one with its id. */
  readonly run: number;
  readonly selfId: string;
  cluster: string;
  nowMs: number;
  /** How long the process was stopped in all: the difference between `nowMs` and the clock. */
  pausedMs = 0;
  /** This member is leaving, or has left: it no longer refutes that it is gone. */
  leaving = false;
  /** When the last long pause ended. */
  longPauseAtMs = -Infinity;
  /** When a member of this region last declared this one failed although it was running, by the clock. */
  declaredFailed = { incarnation: -1, atMs: -Infinity };
  /** This member has left and takes no further part. */
  stopped = false;
  readonly restored: RestoredMembers;
  readonly removed: RemovedMembers;
  #seq: number;
  #effects: SwimEffect[] = [];
  readonly #suspicions: Suspicions;
  readonly #unsaved: UnsavedMembers;
  readonly #conflicts = new IdentityConflicts();
  /** An update could not be understood, or contradicts this member: whole memberships should be compared soon. */
  onNeedSync: () => void = () => {};
  /** There is something to spread. */
  onBroadcast: () => void = () => {};
  /** The state or the facts of another member changed. */
  onChanged: () => void = () => {};
  /** Another region accuses a member of this one, against which this region has nothing. */
  onRumour: (member: Member, accusation: MemberUpdate) => void = () => {};
  /** A failed member is alive again. */
  onReturned: (member: Member) => void = () => {};

  constructor(options: SwimOptions) {
    const { self, known, profile, random } = options;
    this.profile = profile;
    this.random = random;
    this.refuses = options.refuses ?? (() => undefined);
    this.restored = new RestoredMembers(known.map(({ facts }) => facts.id));
    this.removed = new RemovedMembers(options.removed ?? [], options.nowMs);
    this.cluster = options.cluster;
    this.nowMs = options.nowMs;
    this.selfId = self.id;
    this.run = this.#randomUint32();
    this.#seq = this.#randomUint32();
    this.roster = new Roster(self.id);
    this.awareness = new Awareness(profile.awarenessMax);
    this.broadcasts = new Broadcasts(profile.broadcastsMax);
    this.roundTrips = new RoundTrips(random);
    this.#suspicions = new Suspicions(profile, this.timers, (id) => this.#suspicionEnded(id));
    this.#unsaved = new UnsavedMembers(this.roster, this.timers, self.id, known.length > 0, () =>
      this.saveMembers(),
    );
    for (const { facts, state, incarnation, factsIncarnation, goneForMs = 0 } of known) {
      if (facts.id === self.id || this.roster.size >= profile.membersMax) continue;
      const member = memberOf(facts, state === 'suspect' ? 'alive' : state, incarnation, factsIncarnation);
      this.roster.set(member, this.nowMs - goneForMs, random);
    }
    const incarnation = options.incarnation + 1;
    this.#setSelf(memberOf(self, 'alive', incarnation, incarnation), true);
  }

  get self(): Member {
    return must(this.roster.get(this.selfId));
  }

  /** Living and failed members: the number from which timings follow. */
  get poolSize(): number {
    return this.roster.liveCount + this.roster.failedCount;
  }

  get nextSeq(): number {
    this.#seq = (this.#seq + 1) >>> 0;
    return this.#seq;
  }

  get retransmitLimit(): number {
    return retransmitLimit(this.profile, this.poolSize);
  }

  /** Whether this member has caught up with the pool since it started. */
  get isCurrent(): boolean {
    return this.restored.isCurrent(this.nowMs);
  }

  /** Whether a member is in another region of this datacenter. */
  isFar({ facts }: Member): boolean {
    const { region, datacenter } = this.self.facts;
    return facts.region !== region && facts.datacenter === datacenter;
  }

  effect(effect: SwimEffect): void {
    this.#effects.push(effect);
  }

  takeEffects(): readonly SwimEffect[] {
    const effects = this.#effects;
    if (effects.length > 0) this.#effects = [];
    return effects;
  }

  send(to: Endpoint, channel: Channel, message: SwimMessage): void {
    this.#effects.push({ kind: 'send', to, channel, message });
  }

  /** Queues an update to be spread; `done` is called once it was sent often enough. */
  broadcast(update: MemberUpdate, done: (() => void) | null = null): void {
    this.broadcasts.add(update, done);
    this.onBroadcast();
  }

  /** The updates that ride on a message with `bytesFree` left. `first` is among them in any case, once. */
  piggyback(bytesFree: number, first: MemberUpdate | null = null): readonly MemberUpdate[] {
    const limit = this.retransmitLimit;
    if (first === null) return this.broadcasts.take(bytesFree, limit);
    const updates = this.broadcasts.take(bytesFree - updateBytes(first), limit, [first]);
    return updates.filter((update) => update === first || update.id !== first.id);
  }

  /** What this member knows of another, as an update for others. */
  updateAbout(id: string, withFacts: boolean): MemberUpdate | undefined {
    return this.roster.updateAbout(id, withFacts, this.selfId, this.nowMs);
  }

  /** What a member that is not considered alive has to hear, so that it can refute it. */
  accusation(id: string): MemberUpdate | null {
    return this.roster.get(id)?.state === 'alive' ? null : (this.updateAbout(id, false) ?? null);
  }

  // ---- updates of other members ----

  apply(update: MemberUpdate, via: Via, sender: string): void {
    if ((update.facts !== null && update.facts.id !== update.id) || update.incarnation >= incarnationMax) {
      this.counters.malformed += 1;
      return;
    }
    if (update.id === this.selfId) return this.#aboutSelf(update, sender);
    const pruned = this.roster.pruned().get(update.id);
    const current = this.roster.get(update.id);
    if (via === 'sync' && current !== undefined && this.#removesLive(update, current, sender)) {
      return this.#doubtRemoval(update, sender);
    }
    if (update.state === 'pruned') {
      const isNew =
        pruned === undefined
          ? current === undefined || overrides(update, current)
          : update.incarnation > pruned.incarnation;
      if (isNew) {
        this.#prune(update.id, update.incarnation, update.ageMs, via !== 'sync' || this.isCurrent);
      } else this.counters.staleUpdates += 1;
      return;
    }
    if (pruned !== undefined && pruned.incarnation >= update.incarnation) {
      this.counters.staleUpdates += 1;
      return;
    }
    if (this.heirOf(update.id) !== undefined) return;
    const merged = mergeMember(current, update);
    if (merged === undefined) {
      this.counters.unknownUpdates += 1;
      this.onNeedSync();
      return;
    }
    if (merged === current) return this.#known(current, update, via);
    if (current !== undefined && this.#isRumour(update, current, sender))
      return this.#rumour(update, via, sender);
    if (current === undefined && !this.#mayEnter(merged, update.ageMs)) return;
    if (!this.#mayHaveName(merged, current)) return;
    // A member that the sender considers failed may only have lost touch with the sender: it is suspected first,
    // which gives it the time to refute (as in memberlist). Members restored from disk are older than what the sender
    // says.
    const failed = merged.state === 'failed' && current !== undefined && isLive(current);
    if (failed && this.isCurrent && (via === 'sync' || this.#isOfThirdRegion(update.by ?? sender, merged))) {
      return this.apply({ ...update, state: 'suspect', by: sender }, 'gossip', sender);
    }
    this.counters.appliedUpdates += 1;
    this.roster.unprune(update.id);
    const spread = via !== 'sync' || this.isCurrent;
    this.#store(merged, current, {
      by: update.by ?? sender,
      ageMs: update.ageMs,
      spread,
      withFacts: current === undefined || merged.facts !== current.facts,
    });
    if (merged.factsIncarnation < update.factsIncarnation) this.onNeedSync();
  }

  /** The member that has got the name of a removed one, unless it has left. At one address, whichever responds is right. */
  heirOf(id: string): Member | undefined {
    const removed = this.removed.get(id);
    const holder = removed && this.roster.byName(nameKey(removed));
    if (removed === undefined || holder === undefined || holder.state === 'left') return undefined;
    return holder.facts.id === id || sameEndpoint(holder.facts.endpoint, removed.endpoint)
      ? undefined
      : holder;
  }

  /** Other datacenters are joined as configured, and an operator may have parted them on purpose. */
  noteRemoved({ facts }: Member, isSought: boolean): void {
    if (facts.datacenter === this.self.facts.datacenter) this.removed.add(facts, isSought, this.nowMs);
  }

  /** Another member does not know one that this member restored from disk: all others may have forgotten it. */
  doubt(id: string): void {
    const member = this.roster.get(id);
    if (member === undefined || id === this.selfId || !this.restored.has(id)) return;
    if (isLive(member)) this.restored.doubt(id);
    else this.forget(member);
  }

  /** A probe by this member itself was not answered. */
  suspect(id: string, incarnation: number): void {
    const member = this.roster.get(id);
    if (member === undefined || member.incarnation !== incarnation || !isLive(member)) return;
    const raised = memberOf(member.facts, 'suspect', incarnation, member.factsIncarnation);
    this.apply(updateOf(raised, false, this.selfId, 0), 'gossip', this.selfId);
  }

  /** An operator's command: a failed member becomes left, or pruned; a suspect does once it fails; a live one stays. */
  forceOut(id: string, prune: boolean): void {
    const member = must(this.roster.get(id));
    if (member.state === 'suspect') {
      this.#suspicions.intend(id, { incarnation: member.incarnation, prune, isOwnCommand: true });
    } else if (member.state !== 'alive') this.#out(member, prune, true);
  }

  /** Another gateway has the name of this member, which does not respond at its endpoint. */
  replaced({ facts: { id } }: Member): void {
    const member = this.roster.get(id);
    if (member !== undefined) this.#prune(id, member.incarnation, 0, true);
  }

  forget(member: Member): void {
    const { id } = member.facts;
    this.roster.remove(id);
    this.#suspicions.drop(id);
    this.#suspicions.takeIntent(id);
    this.broadcasts.remove(id);
    this.roundTrips.forget(id);
    this.restored.endDoubt(id);
    this.markUnsaved(id);
    this.effect({ kind: 'event', event: 'forgotten', member, previous: member });
  }

  // ---- this member itself ----

  updateSelf(facts: MemberFacts): void {
    if (sameFacts(facts, this.self.facts)) return;
    const previous = this.self;
    const incarnation = previous.incarnation + 1;
    const member = memberOf(facts, previous.state, incarnation, incarnation);
    this.#setSelf(member, true);
    this.effect({ kind: 'event', event: 'updated', member, previous });
  }

  /** Tells the others that this member leaves; `done` is called once that was sent often enough. */
  leave(done: () => void): void {
    this.leaving = true;
    const { facts, incarnation, factsIncarnation } = this.self;
    const member = memberOf(facts, 'left', incarnation, factsIncarnation);
    this.roster.set(member, this.nowMs, this.random);
    this.broadcast(updateOf(member, false, null, 0), done);
  }

  stop(): void {
    this.stopped = true;
    this.leaving = true;
    this.timers.clear();
    this.saveMembers();
  }

  /** Two gateways claim one name or id: reported once a minute. */
  conflict(ours: MemberFacts, theirs: MemberFacts): void {
    // Only one process can listen at an address: this is a gateway that has lost its disk, and the member that it was.
    if (sameEndpoint(ours.endpoint, theirs.endpoint)) return;
    this.counters.conflicts += 1;
    if (this.#conflicts.mayReport(ours.id, theirs.id, this.nowMs)) {
      this.effect({ kind: 'conflict', name: ours.name, ours, theirs });
    }
  }

  saveMembers(): void {
    this.effect({ ...this.#unsaved.take(this.self, this.nowMs), removed: this.removed.list(this.nowMs) });
  }

  markUnsaved(id: string): void {
    if (!this.stopped) this.#unsaved.add(id, this.nowMs);
  }

  // ---- inside ----

  #setSelf(member: Member, withFacts: boolean): void {
    this.roster.set(member, this.nowMs, this.random);
    // On disk before it is sent: an incarnation that others heard of must never be used again for something else.
    this.saveMembers();
    this.broadcast(updateOf(member, withFacts, null, 0));
  }

  #aboutSelf(update: MemberUpdate, sender: string): void {
    const { self } = this;
    const isNewFailure = update.state === 'failed' && update.incarnation > this.declaredFailed.incarnation;
    const wasRunning = this.nowMs - this.longPauseAtMs > this.profile.gossipToDeadMs;
    if (isNewFailure && wasRunning && this.roster.get(sender)?.facts.region === self.facts.region)
      this.declaredFailed = {
        incarnation: update.incarnation,
        atMs: this.nowMs + this.pausedMs - update.ageMs,
      };
    if (this.leaving || update.incarnation < self.incarnation) return;
    const told = update.facts;
    // Facts that this process never sent: from an earlier run whose end was lost, or from another process with this id.
    const foreign =
      update.factsIncarnation > self.factsIncarnation ||
      (told !== null && update.factsIncarnation === self.factsIncarnation && !sameFacts(told, self.facts));
    if (update.incarnation === self.incarnation && update.state === 'alive' && !foreign) return;
    if (foreign && told !== null && !this.#conflicts.mayAnswer(this.nowMs)) {
      this.conflict(self.facts, told);
      return this.onNeedSync();
    }
    this.counters.refutations += 1;
    if (update.state === 'suspect' || update.state === 'failed') this.awareness.add(1);
    const incarnation = update.incarnation + 1;
    const factsIncarnation = foreign ? incarnation : self.factsIncarnation;
    this.#setSelf(memberOf(self.facts, 'alive', incarnation, factsIncarnation), foreign);
  }

  /** Whether another member says that one which is alive here has left or was pruned. */
  #removesLive(update: MemberUpdate, current: Member, sender: string): boolean {
    const isOut = update.state === 'left' || update.state === 'pruned';
    return isOut && update.id !== sender && this.isCurrent && isLive(current) && overrides(update, current);
  }

  /** An operator beyond a cut may have removed a healthy member. It gets the time to refute that, and goes only if it fails. */
  #doubtRemoval(update: MemberUpdate, sender: string): void {
    const { id, incarnation, state } = update;
    this.apply({ ...update, state: 'suspect', by: sender, ageMs: 0 }, 'gossip', sender);
    if (this.roster.get(id)?.state === 'suspect')
      this.#suspicions.intend(id, { incarnation, prune: state === 'pruned', isOwnCommand: false });
  }

  /** A region that was cut off returns with the news that all others have failed. They must not believe that of each other. */
  #isOfThirdRegion(accuserId: string, accused: Member): boolean {
    const accuser = this.roster.get(accuserId);
    return accuser !== undefined && this.isFar(accuser) && accuser.facts.region !== accused.facts.region;
  }

  /** Whether an update is another region's accusation of a live member of this region. */
  #isRumour(update: MemberUpdate, current: Member, sender: string): boolean {
    const { region } = this.self.facts;
    if (update.state !== 'suspect' && update.state !== 'failed') return false;
    if (!isLive(current) || current.facts.region !== region || !overrides(update, current)) return false;
    const accuser = this.roster.get(update.by ?? sender) ?? this.roster.get(sender);
    return accuser?.facts.region !== region;
  }

  /**
   * A region judges its own members, since their failure ends sessions. The accuser may only have lost the WAN. So a rumour
   * can confirm a suspicion of this region, but it raises none: a cut could swallow the gossip that refutes it.
   */
  #rumour(update: MemberUpdate, via: Via, sender: string): void {
    // The incarnation and the facts come from the member itself.
    this.apply({ ...update, state: 'alive', by: null, ageMs: 0 }, via, sender);
    const member = this.roster.get(update.id);
    if (member?.state === 'alive') this.onRumour(member, { ...update, facts: null });
    else this.#suspicions.confirm(update.id, update.by ?? sender, this.nowMs);
  }

  /** An update that changes nothing here: it may still confirm a suspicion, or show that others spread the same. */
  #known(current: Member, update: MemberUpdate, via: Via): void {
    this.counters.staleUpdates += 1;
    if (current.incarnation !== update.incarnation || current.state !== update.state) return;
    if (via === 'gossip') this.broadcasts.countOthers(update, this.retransmitLimit);
    if (current.state === 'suspect' && update.by !== null) {
      if (this.#suspicions.confirm(update.id, update.by, this.nowMs) && via === 'gossip') {
        this.broadcast(updateOf(current, false, update.by, 0));
      }
    } else if (!isLive(current)) this.roster.age(update.id, this.nowMs - update.ageMs);
  }

  #mayEnter(member: Member, ageMs: number): boolean {
    const answer = admission(this.roster, this.profile, member, ageMs);
    if (answer === 'full') this.counters.dropped += 1;
    return answer === 'add' && this.refuses(member.facts) === undefined;
  }

  /** Whether a member may have its name: not while another live member has it. A member that is gone is pruned for it. */
  #mayHaveName(member: Member, current: Member | undefined): boolean {
    if (!isLive(member)) return true;
    const key = nameKey(member.facts);
    if (current !== undefined && isLive(current) && nameKey(current.facts) === key) return true;
    const holder = this.roster.byName(key);
    if (holder === undefined || holder.facts.id === member.facts.id) return true;
    // This member keeps its own name after it left; the others give it to the next one.
    if (holder.facts.id === this.selfId && !isLive(holder)) return false;
    if (isLive(holder)) {
      this.conflict(holder.facts, member.facts);
      if (holder.facts.id === this.selfId) this.onNeedSync();
      return false;
    }
    this.#prune(holder.facts.id, holder.incarnation, 0, false);
    return true;
  }

  /** Only the gateway that got the command knows that the member has not left by itself, so that one looks for it. */
  #out(member: Member, prune: boolean, isOwnCommand: boolean): void {
    const { facts, incarnation, factsIncarnation } = member;
    if (isOwnCommand && member.state === 'failed') this.noteRemoved(member, true);
    // Without a listener the news would wait until the cut ends, and then remove a live member.
    const spread = this.roster.liveCount > 1;
    if (prune) this.#prune(facts.id, incarnation, 0, spread);
    else if (member.state !== 'left') {
      const left = memberOf(facts, 'left', incarnation, factsIncarnation);
      this.#store(left, member, { by: this.selfId, ageMs: 0, spread, withFacts: false });
    }
  }

  #prune(id: string, incarnation: number, ageMs: number, spread: boolean): void {
    const member = this.roster.get(id);
    if (ageMs >= this.profile.tombstoneMs) return;
    if (member !== undefined) {
      this.noteRemoved(member, false);
      this.forget(member);
    }
    if (this.roster.pruned().size >= this.profile.membersMax) {
      this.counters.dropped += 1;
      return;
    }
    const sinceMs = this.nowMs - ageMs;
    this.roster.prune(id, { incarnation, sinceMs });
    if (spread) this.broadcast(prunedUpdate(id, incarnation, ageMs));
  }

  #store(
    member: Member,
    current: Member | undefined,
    how: {
      readonly by: string;
      readonly ageMs: number;
      readonly spread: boolean;
      readonly withFacts: boolean;
    },
  ): void {
    const { id } = member.facts;
    if (member.state === 'alive' || member.incarnation !== current?.incarnation) this.restored.endDoubt(id);
    if (isLive(member)) this.removed.delete(id);
    const wasGoneMs = current?.state === member.state ? this.roster.goneSinceMs(id) : undefined;
    this.roster.set(member, wasGoneMs ?? this.nowMs - how.ageMs, this.random);
    if (member.state !== 'suspect' || current?.incarnation !== member.incarnation) this.#suspicions.drop(id);
    if (member.state === 'suspect' && !this.#suspicions.has(id)) {
      this.counters.suspicions += 1;
      this.#suspicions.raise(id, member.incarnation, this.poolSize, how.by, this.nowMs);
    }
    if (how.spread && !this.restored.isDoubted(id))
      this.broadcast(updateOf(member, how.withFacts, how.by, how.ageMs));
    const onlySuspected = current !== undefined && isLive(current) && isLive(member);
    if (!onlySuspected || member.facts !== current.facts) this.markUnsaved(id);
    if (member.state === 'failed' && current?.state !== 'failed') this.counters.failures += 1;
    for (const event of memberEvents(member, current)) this.effect(event);
    this.onChanged();
    if (current?.state === 'failed' && member.state === 'alive') this.onReturned(member);
    if (member.state === 'suspect') return;
    const intent = this.#suspicions.takeIntent(id);
    if (intent?.incarnation === member.incarnation && !isLive(member))
      this.#out(member, intent.prune, intent.isOwnCommand);
  }

  #suspicionEnded(id: string): void {
    const member = this.roster.get(id);
    if (member?.state !== 'suspect') return;
    if (this.restored.isDoubted(id)) return this.forget(member);
    const failed = memberOf(member.facts, 'failed', member.incarnation, member.factsIncarnation);
    this.#store(failed, member, { by: this.selfId, ageMs: 0, spread: true, withFacts: false });
  }

  #randomUint32(): number {
    return Math.floor(this.random() * 2 ** 32);
  }
}
