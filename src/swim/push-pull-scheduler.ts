import { manyUpdates } from './broadcasts.ts';
import { sameEndpoint, type Endpoint } from '../wire/endpoint.ts';
import type { SwimCore } from './core.ts';
import type { JoinFailure } from './effects.ts';
import { isLive } from './member.ts';
import { pushPullIntervalMs } from './profile.ts';
import type { PushPullExchange, PushPullOutcome } from './push-pull-exchange.ts';
import type { Timer } from './timers.ts';

/**
 * After this many refusals in a row, with no acceptance between them, this gateway is the wrong holder of its name or id.
 */
const refusalsMax = 3;
const reconnectMsMin = 1000;
const reconnectMsMax = 30_000;
/** Members that are asked at once while this gateway looks for its pool. */
const reconnectTargets = 3;
const joinsMax = 256;
/** Least time between two exchanges with members that made themselves known. */
const strangerIntervalMs = 500;
/** About so many members of a pool ask a member that returned which others it can see. */
const askersOfReturned = 8;
/** By this time gossip has reached all members that it will reach. */
const gossipSettledMs = 10_000;
/**
 * Gossip may already carry what was found to differ: the next comparison waits this long, and the ones after it longer.
 */
const differenceMs = 2000;

/**
 * Decides when this member compares its membership with another, and with whom: when an operator has it join, after a
 * restart or when it is isolated, after changes, and regularly (memberlist's push/pull).
 */
export class PushPullScheduler {
  readonly #core: SwimCore;
  readonly #exchange: PushPullExchange;
  #refusals = 0;
  /** The member that has last accepted this one, unless it has refused it since. */
  #acceptedAt: Endpoint | undefined;
  /** No exchange with a member that made itself known before this time. */
  #strangerMs = -Infinity;
  #reconnectMs = reconnectMsMin;
  #reconnectTimer: Timer | null = null;
  #soonTimer: Timer | null = null;
  /** The last comparison found a difference: there will be another one. */
  #differing = false;
  #differenceMs = differenceMs;
  /** The pool has another gateway of this name or id: this one has to leave. */
  onStandDown: () => void = () => {};

  constructor(core: SwimCore, exchange: PushPullExchange) {
    this.#core = core;
    this.#exchange = exchange;
  }

  start(): void {
    const core = this.#core;
    this.#armPeriodic(core.random());
    this.#exchange.onDifference = () => this.#compared(false);
    this.#exchange.onReplaced = (from, text) => {
      core.effect({ kind: 'refused', from, reason: 'name', text, final: true });
      this.onStandDown();
    };
    if (core.roster.size > 1) this.#armReconnect(0);
  }

  join(endpoints: readonly Endpoint[], token: number): void {
    const core = this.#core;
    const to = endpoints.filter((each, i) => endpoints.findIndex((other) => sameEndpoint(each, other)) === i);
    let open = Math.min(to.length, joinsMax);
    let joined = 0;
    const failures: JoinFailure[] = to
      .slice(joinsMax)
      .map((endpoint) => ({ endpoint, reason: `more than ${joinsMax} addresses at once` }));
    const finish = (): void => {
      if (open === 0) core.effect({ kind: 'join-result', token, joined, failures });
    };
    for (const endpoint of to.slice(0, joinsMax)) {
      this.#begin(endpoint, (outcome) => {
        open -= 1;
        if (outcome.kind === 'met') joined += 1;
        else failures.push({ endpoint, reason: outcome.text });
        finish();
      });
    }
    if (to.length === 0) finish();
  }

  /** Compares with a random member after about `delayMs`, or earlier if that is planned already. */
  compareSoon(delayMs: number): void {
    const core = this.#core;
    if (core.stopped) return;
    const atMs = core.nowMs + delayMs * (0.5 + core.random());
    if (this.#soonTimer !== null) {
      if (this.#soonTimer.atMs <= atMs) return;
      this.#soonTimer.run = null;
    }
    this.#soonTimer = core.timers.at(atMs, () => {
      this.#soonTimer = null;
      this.#compare();
    });
  }

  /** Membership changed. Where one update came another may have been lost: once gossip has settled, that is checked. */
  onChanged(): void {
    if (this.#soonTimer === null) this.compareSoon(gossipSettledMs);
  }

  /**
   * A failed member is alive again. While others are still missing it may come from their side of a partition, and know
   * how they are. A few members of the pool ask it, not all at once.
   */
  onReturned(endpoint: Endpoint): void {
    const { roster, poolSize, random } = this.#core;
    if (roster.failedCount > 0 && random() < askersOfReturned / poolSize) this.compareWith(endpoint);
  }

  /** Compares with a gateway that speaks as a member and is not known here, or not well; one at a time. */
  compareWith(endpoint: Endpoint): void {
    const core = this.#core;
    if (this.#strangerMs > core.nowMs) return;
    this.#strangerMs = core.nowMs + strangerIntervalMs;
    this.#begin(endpoint);
  }

  /** No other member is alive: looks for the pool until one responds. */
  reconnect(): void {
    if (this.#reconnectTimer === null) this.#armReconnect(reconnectMsMin);
  }

  #compare(): void {
    const [peer] = this.#core.roster.pick(1, isLive, this.#core.random);
    if (peer !== undefined) {
      this.#begin(peer.facts.endpoint, ({ kind }) => {
        if (kind !== 'met' && this.#differing) this.#compareAgain();
      });
    } else if (this.#differing) this.#compareAgain();
  }

  #armPeriodic(share: number): void {
    const core = this.#core;
    const intervalMs = pushPullIntervalMs(core.profile, core.poolSize);
    core.timers.at(core.nowMs + intervalMs * share, () => {
      this.#compare();
      this.#armPeriodic(0.9 + 0.2 * core.random());
    });
  }

  #compared(equal: boolean): void {
    const { broadcasts } = this.#core;
    this.#differing = !equal;
    if (!equal) return this.#compareAgain();
    this.#differenceMs = differenceMs;
    if (broadcasts.size < manyUpdates) return;
    broadcasts.dropSent();
    if (broadcasts.size >= manyUpdates) this.compareSoon(differenceMs);
  }

  /**
   * Where one difference was there may be more. Gossip reaches nearly all members; after many changes at once, such as
   * a healed partition, comparisons bring the rest, and cost no more than the differences.
   */
  #compareAgain(): void {
    if (this.#soonTimer !== null) return;
    this.compareSoon(this.#differenceMs);
    this.#differenceMs = Math.min(2 * this.#differenceMs, this.#core.profile.pushPullIntervalMs);
  }

  #armReconnect(delayMs: number): void {
    const core = this.#core;
    this.#reconnectTimer = core.timers.at(core.nowMs + delayMs, () => {
      this.#reconnectTimer = null;
      if (core.restored.hasContact && core.roster.liveCount > 1) {
        this.#reconnectMs = reconnectMsMin;
        return;
      }
      const { random, roster } = core;
      let targets = roster.pick(reconnectTargets, isLive, random);
      if (targets.length < reconnectTargets) {
        const missing = reconnectTargets - targets.length;
        targets = [...targets, ...roster.pick(missing, ({ state }) => state === 'failed', random)];
      }
      for (const { facts } of targets) this.#begin(facts.endpoint);
      this.#armReconnect(this.#reconnectMs * (0.8 + 0.4 * random()));
      this.#reconnectMs = Math.min(reconnectMsMax, this.#reconnectMs * 2);
    });
  }

  #begin(to: Endpoint, done: (outcome: PushPullOutcome) => void = () => {}): void {
    this.#exchange.begin(to, (outcome) => {
      if (outcome.kind === 'met') {
        this.#refusals = 0;
        this.#acceptedAt = to;
        this.#compared(outcome.equal);
      } else if (outcome.kind === 'refused') this.#refused(to, outcome);
      done(outcome);
    });
  }

  #isAccepted(): boolean {
    const { roster, selfId } = this.#core;
    const at = this.#acceptedAt;
    return roster
      .sorted()
      .some(
        (each) =>
          at !== undefined &&
          isLive(each) &&
          each.facts.id !== selfId &&
          sameEndpoint(each.facts.endpoint, at),
      );
  }

  #refused(from: Endpoint, { reason, text }: Extract<PushPullOutcome, { kind: 'refused' }>): void {
    const core = this.#core;
    const isConflict = reason === 'name' || reason === 'id';
    if (this.#acceptedAt !== undefined && sameEndpoint(this.#acceptedAt, from)) this.#acceptedAt = undefined;
    // Members that return from a cut may know the name as that of the gateway which this one has replaced.
    if (reason === 'id' || (reason === 'name' && !this.#isAccepted())) this.#refusals += 1;
    const final = isConflict && core.restored.hasContact && this.#refusals >= refusalsMax;
    core.effect({ kind: 'refused', from, reason, text, final });
    if (final) this.onStandDown();
    else if (isConflict && core.restored.hasContact) this.compareSoon(reconnectMsMin);
  }
}
