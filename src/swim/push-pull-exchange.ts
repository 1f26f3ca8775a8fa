import { endpointText, sameEndpoint, type Endpoint } from '../wire/endpoint.ts';
import type { SwimCore } from './core.ts';
import { upgradeAdvice, isLive, nameKey, sameFacts, type Member, type MemberFacts } from './member.ts';
import type { MembershipDiff } from './membership-diff.ts';
import type { PushPull, PushPullReply, RefusalKind, SwimMessage } from './messages.ts';
import type { Prober } from './prober.ts';
import type { Timer } from './timers.ts';

type Refusal = Extract<SwimMessage, { kind: 'refusal' }>;

/** How an exchange that this member began ended. */
export type PushPullOutcome =
  /** `equal`: both held the same membership, apart from what each told of itself. */
  | { readonly kind: 'met'; readonly equal: boolean }
  | { readonly kind: 'refused'; readonly reason: RefusalKind; readonly text: string }
  /** This member refuses the other one. */
  | { readonly kind: 'objected'; readonly text: string }
  | { readonly kind: 'unreachable'; readonly text: string };

interface Pending {
  readonly to: Endpoint;
  readonly done: (outcome: PushPullOutcome) => void;
  readonly timer: Timer;
}

/**
 * A gateway with the id or the name of a member that counts as alive: it is admitted if that member does not respond at its
 * endpoint.
 */
interface Claim {
  readonly holder: Member;
  readonly from: Endpoint;
  readonly message: PushPull;
  readonly timer: Timer;
}

const pendingMax = 1024;
const claimsMax = 64;

/**
 * Introduces this member to another one over a stream, or admits one that introduces itself: this is how a gateway
 * joins, and how two members find out whether they hold the same membership.
 */
export class PushPullExchange {
  readonly #core: SwimCore;
  readonly #prober: Prober;
  readonly #diff: MembershipDiff;
  readonly #pending = new Map<number, Pending>();
  readonly #claims = new Map<number, Claim>();
  /** An exchange that another member began found a difference. */
  onDifference: () => void = () => {};
  /** The pool has removed this member, and given its name to another gateway. */
  onReplaced: (from: Endpoint, text: string) => void = () => {};

  constructor(core: SwimCore, prober: Prober, diff: MembershipDiff) {
    this.#core = core;
    this.#prober = prober;
    this.#diff = diff;
  }

  begin(to: Endpoint, done: (outcome: PushPullOutcome) => void): void {
    const core = this.#core;
    if (this.#pending.size >= pendingMax) {
      core.counters.dropped += 1;
      done({ kind: 'unreachable', text: 'too many exchanges at once' });
      return;
    }
    core.counters.syncs += 1;
    const seq = core.nextSeq;
    const limitMs = core.profile.streamTimeoutMs;
    const timer = core.timers.at(core.nowMs + limitMs, () =>
      this.#end(seq, { kind: 'unreachable', text: `no answer within ${limitMs / 1000} s` }),
    );
    this.#pending.set(seq, { to, done, timer });
    core.send(to, 'stream', { kind: 'push-pull', ...this.#introduction(seq) });
  }

  /** A message to this endpoint could not be delivered: exchanges with it end. */
  undeliverable(to: Endpoint, reason: string): void {
    for (const [seq, pending] of [...this.#pending]) {
      if (sameEndpoint(pending.to, to)) this.#end(seq, { kind: 'unreachable', text: reason });
    }
  }

  /** Ends all exchanges. */
  abandon(reason: string): void {
    for (const seq of [...this.#pending.keys()]) this.#end(seq, { kind: 'unreachable', text: reason });
  }

  // ---- exchanges that others began ----

  onPushPull(from: Endpoint, message: PushPull): void {
    const core = this.#core;
    const { facts, run } = message;
    if (facts.id === core.selfId) {
      // A list of addresses to join may name this gateway too: it then answers itself.
      if (run === core.run) this.#reply(from, message);
      else
        this.#refuse(
          from,
          message,
          'id',
          `node id ${facts.id} is that of this gateway, ${shown(core.self.facts)}`,
        );
      return;
    }
    if (this.refuseReplaced(from, facts.id, message.seq)) return;
    const holder = this.#nameHolder(facts);
    // A host that was rebuilt has a new id, while others remember the old one as alive. This member itself does live.
    const mayBeGone = holder !== undefined && holder.facts.id !== core.self.facts.id;
    if (mayBeGone && (sameEndpoint(holder.facts.endpoint, facts.endpoint) || !core.isCurrent)) {
      return this.#challenge(from, message, holder);
    }
    const problem = this.#problem(message);
    if (problem !== undefined) return this.#refuse(from, message, ...problem);
    const known = core.roster.get(facts.id);
    if (known !== undefined && isLive(known) && !sameEndpoint(known.facts.endpoint, facts.endpoint)) {
      return this.#challenge(from, message, known);
    }
    this.#admit(from, message);
  }

  /**
   * Refuses a removed member whose name another gateway has got, and returns whether it is one. It must stop if that gateway is
   * alive, whatever the members on its own side of a cut say.
   */
  refuseReplaced(to: Endpoint, id: string, seq: number): boolean {
    const core = this.#core;
    const heir = core.heirOf(id);
    if (heir === undefined) return false;
    const { name } = heir.facts;
    core.counters.refusalsSent += 1;
    core.send(to, 'stream', {
      kind: 'refusal',
      seq,
      cluster: core.cluster,
      reason: 'name',
      text:
        `node name "${name}" is in use by ${shown(heir.facts)}, which has replaced this gateway: ` +
        `give this one another node_name or, if the other is gone, run "grapevine force-leave ${name}"`,
      ...(heir.state === 'alive' && core.isCurrent && { replaced: id }),
    });
    return true;
  }

  /** Why the other gateway cannot be a member of this pool. */
  #problem({ cluster, facts }: PushPull | PushPullReply): readonly [RefusalKind, string] | undefined {
    const core = this.#core;
    // First, because another datacenter explains more than another cluster does.
    const foreign = core.refuses(facts);
    if (foreign !== undefined) return ['foreign', foreign];
    if (core.cluster !== '' && cluster !== '' && core.cluster !== cluster) {
      return [
        'cluster',
        `clusters are never merged: ${core.self.facts.name} is of ${core.cluster}, ${facts.name} of ${cluster}`,
      ];
    }
    const { protocolMin, protocolMax } = core.self.facts;
    if (facts.protocolMin > protocolMax || facts.protocolMax < protocolMin) {
      const [older, newer] =
        facts.protocolMax < protocolMin ? [facts, core.self.facts] : [core.self.facts, facts];
      const speaks = (of: MemberFacts): string =>
        `${of.name} speaks gossip ${of.protocolMin} to ${of.protocolMax}`;
      return ['protocol', `${speaks(older)}, and ${speaks(newer)}: ${upgradeAdvice}`];
    }
    const holder = this.#nameHolder(facts);
    if (holder !== undefined) {
      core.conflict(holder.facts, facts);
      return ['name', `node name "${facts.name}" is in use by ${shown(holder.facts)}`];
    }
    if (core.roster.get(facts.id) === undefined && core.roster.size >= core.profile.membersMax) {
      return ['full', `the pool has ${core.roster.size} members, the most that there may be`];
    }
    return undefined;
  }

  /** Another member that counts as alive and has this name. */
  #nameHolder(facts: MemberFacts): Member | undefined {
    const holder = this.#core.roster.byName(nameKey(facts));
    return holder !== undefined && holder.facts.id !== facts.id && isLive(holder) ? holder : undefined;
  }

  /** A gateway claims the id or the name of a live member: that one moved or was rebuilt, or there are two. */
  #challenge(from: Endpoint, message: PushPull, holder: Member): void {
    const core = this.#core;
    if (this.#claims.size >= claimsMax) {
      core.counters.dropped += 1;
      return;
    }
    const seq = core.nextSeq;
    const { id, endpoint } = holder.facts;
    const limitMs = Math.min(this.#prober.directTimeoutMs(id), core.profile.streamTimeoutMs / 2);
    const timer = core.timers.at(core.nowMs + limitMs, () => {
      this.#claims.delete(seq);
      if (holder.facts.id !== message.facts.id) core.replaced(holder);
      const problem = this.#problem(message);
      if (problem !== undefined) this.#refuse(from, message, ...problem);
      else this.#admit(from, message);
    });
    this.#claims.set(seq, { holder, from, message, timer });
    this.#prober.ping(seq, id, endpoint, 'packet');
    this.#prober.ping(seq, id, endpoint, 'stream');
  }

  /** Takes the ack from the old endpoint of a claimed id. False when the ack answers something else. */
  onAck(seq: number, run: number): boolean {
    const core = this.#core;
    const claim = this.#claims.get(seq);
    if (claim === undefined) return false;
    this.#claims.delete(seq);
    claim.timer.run = null;
    const { from, message, holder } = claim;
    const { id, name } = message.facts;
    if (holder.facts.id === id && (run === message.run || core.roster.get(id) === undefined)) {
      this.#admit(from, message);
      return true;
    }
    core.conflict(holder.facts, message.facts);
    const [kind, what] =
      holder.facts.id === id
        ? (['id', `node id ${id}`] as const)
        : (['name', `node name "${name}"`] as const);
    this.#refuse(from, message, kind, `${what} is in use by ${shown(holder.facts)}, which answers there`);
    return true;
  }

  #admit(from: Endpoint, message: PushPull): void {
    const core = this.#core;
    this.#accept(message);
    this.#reply(from, message);
    // A gateway that lost its disk counts its incarnations anew, and may reach the old number with other facts. No digest shows
    // that. Once it hears what is known of it, it refutes that.
    const known = core.roster.get(message.facts.id);
    if (known?.factsIncarnation === message.factsIncarnation && !sameFacts(known.facts, message.facts))
      this.#diff.onWant(from, [known.facts.id]);
    if (message.digest === core.roster.digest) return;
    this.onDifference();
    if (core.restored.mayBeTold(core.nowMs)) this.#diff.begin(from, message.members);
  }

  #reply(from: Endpoint, { seq }: PushPull): void {
    this.#core.send(from, 'stream', { kind: 'push-pull-reply', ...this.#introduction(seq) });
  }

  #refuse(from: Endpoint, { seq }: PushPull, reason: RefusalKind, why: string): void {
    const core = this.#core;
    core.counters.refusalsSent += 1;
    core.send(from, 'stream', {
      kind: 'refusal',
      seq,
      cluster: core.cluster,
      reason,
      text: why.slice(0, 1024),
    });
  }

  // ---- exchanges that this member began ----

  onReply(message: PushPullReply): void {
    const core = this.#core;
    const pending = this.#pending.get(message.seq);
    if (pending === undefined) return;
    if (message.facts.id !== core.selfId) {
      const problem = this.#problem(message);
      if (problem !== undefined) return this.#end(message.seq, { kind: 'objected', text: problem[1] });
      this.#accept(message);
      if (message.digest === core.roster.digest) core.restored.noteCompared();
    }
    this.#end(message.seq, { kind: 'met', equal: message.digest === core.roster.digest });
  }

  onRefusal(from: Endpoint, { seq, cluster, reason, text, replaced }: Refusal): void {
    const { selfId, leaving } = this.#core;
    if (replaced === selfId && cluster === this.#core.cluster && !leaving) return this.onReplaced(from, text);
    if (!this.#pending.has(seq)) return;
    this.#core.counters.refusalsReceived += 1;
    // A gateway that is too old words the refusal itself, and gives no advice.
    const lacksAdvice = reason === 'protocol' && /speaks gossip [^:]*$/.test(text);
    this.#end(seq, { kind: 'refused', reason, text: lacksAdvice ? `${text}: ${upgradeAdvice}` : text });
  }

  // ---- inside ----

  #end(seq: number, outcome: PushPullOutcome): void {
    const pending = this.#pending.get(seq);
    if (pending === undefined) return;
    pending.timer.run = null;
    this.#pending.delete(seq);
    pending.done(outcome);
  }

  /** The other gateway is a member. A gateway without a cluster belongs to the other's from now on. */
  #accept(message: PushPull | PushPullReply): void {
    const core = this.#core;
    const { cluster, facts, incarnation, factsIncarnation } = message;
    if (core.cluster === '' && cluster !== '') {
      core.cluster = cluster;
      core.effect({ kind: 'cluster', id: cluster });
    }
    core.restored.noteContact(core.nowMs);
    const { id } = facts;
    core.apply(
      { id, incarnation, state: 'alive', factsIncarnation, facts, by: null, ageMs: 0 },
      'direct',
      id,
    );
  }

  #introduction(seq: number): Omit<PushPull, 'kind'> {
    const core = this.#core;
    const { facts, incarnation, factsIncarnation } = core.self;
    const { digest, size: members } = core.roster;
    return {
      seq,
      run: core.run,
      cluster: core.cluster,
      incarnation,
      factsIncarnation,
      facts,
      digest,
      members,
    };
  }
}

function shown({ name, id, endpoint }: MemberFacts): string {
  return `${name} (${id}) at ${endpointText(endpoint)}`;
}
