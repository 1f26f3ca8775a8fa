// How old this gateway's copy of Consul is, in `local-reads`.
//
// Twice a second each gateway asks the copier for its lag, and for the heads of the logs that it has. Once those logs have arrived
// at this gateway, this copy has all that the copier had:
//
//   10.0 s  the gateway asks. The copier's lag is 0.8 s.
//   10.1 s  the logs have arrived, so the copy has all that Consul had at 9.2 s.
//   10.4 s  a stale read gets `X-Consul-LastContact: 1200`.
//
// Without a new proof the copy just gets older: when replication is paused, Consul is down, or the copier cannot be reached.

import { neverProvedMs, type CopyOfConsul } from '../../compat/wire/freshness.ts';
import type { ReadScope } from '../../compat/wire/read-scope.ts';
import { contiguousHead } from '../../src/crdt/seq-ranges.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { Task } from '../../src/kernel/task.ts';
import { authorityOf, isCompared, type PhaseRule } from '../../src/state/migration/phases.ts';
import { ask, serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { PartContext, ReplicationControl } from '../ports/parts.ts';
import { routingBelow } from './key-routing.ts';

const askEveryMs = 500;
/** How long the copier's logs may take to arrive, and Consul to show that it is there. */
const waitMsMax = 1000;

type RuleName = Pick<PhaseRule, 'of' | 'prefix'>;

interface Proof {
  /** The copy has all that Consul had at this time of the monotonic clock. */
  readonly completeMs: number;
  /**
   * As `completeMs`, but without the changes of the catalog that only its scan finds, such as a new passing check. The scan of a
   * large catalog is always older than `migration.limits.lag`, and must not keep the gateways from serving it.
   */
  readonly followedMs: number;
  /** The breaker holds deletions back, or entries cannot be copied. */
  readonly hasGaps: boolean;
}

const unproved: Proof = { completeMs: -Infinity, followedMs: -Infinity, hasGaps: false };

/** The copier's side. */
export function serveCopyProofs(
  { gateway, phases }: PartContext,
  replication: Pick<ReplicationControl, 'progress'>,
): void {
  serve(gateway, calls.copyProof, () => {
    const rules = phases.rules.flatMap(({ of, prefix, phase }) => {
      const progress = isCompared(phase) ? replication.progress(of, prefix) : undefined;
      if (progress === undefined) return [];
      const { lagMs, auditAgeMs: scanAgeMs = Infinity, breaker, uncopied, cause } = progress;
      if (!Number.isFinite(lagMs + scanAgeMs)) return [];
      const hasGaps = breaker !== undefined || (uncopied?.count ?? 0) > 0 || cause?.kind === 'uncopied';
      return { of, prefix, lagMs, scanAgeMs, hasGaps };
    });
    // The copier does not log again what another gateway has relayed.
    const others = new Set(gateway.gateways().map(({ nodeId }) => nodeId));
    others.delete(gateway.nodeId);
    const relays = gateway.view.origins().filter(({ nodeId }) => others.has(nodeId));
    const heads = relays.map(({ id, seen }) => ({ origin: id, seq: contiguousHead(seen) }));
    return { rules, heads: [gateway.ownHead(), ...heads].filter(({ seq }) => seq > 0) };
  });
}

export class CopyAge implements CopyOfConsul {
  /** False while the copy is old because Consul is down, or out of this gateway's reach. */
  isConsulReachable = true;
  readonly #context: PartContext;
  readonly #task: Task;
  readonly #proofs = new Map<string, Proof>();
  /** By rule: see `#share`. */
  #shares = new Map<string, number>();
  readonly #waiting = new Map<() => void, readonly ReadScope[]>();
  readonly #listeners = new Set<() => void>();
  #stopWaking = (): void => undefined;

  constructor(context: PartContext) {
    this.#context = context;
    this.#task = new Task(context.gateway.clock, { round: () => this.#round(), retryMs: askEveryMs });
  }

  start(): void {
    this.#task.start();
    this.#stopWaking = this.#context.phases.onChange(() => {
      this.#changed();
      this.#task.wake();
    });
  }

  stop(): void {
    this.#stopWaking();
    void this.#task.stop();
  }

  /** Calls `listener` after each attempt at a proof. */
  onChange(listener: () => void): void {
    this.#listeners.add(listener);
  }

  completeMs(rule: RuleName): number {
    return this.#proofOf(rule).completeMs;
  }

  followedMs(rule: RuleName): number {
    return this.#proofOf(rule).followedMs;
  }

  /** Whether the copy of these rules has no gaps, and is younger than `migration.limits.lag`. */
  isCurrent(rules: readonly RuleName[]): boolean {
    return (
      rules.every((rule) => !this.#proofOf(rule).hasGaps) &&
      this.#ageMs(rules, 'followedMs') <= this.#context.settings.lagMsMax
    );
  }

  /** Whether the copy serves a read that allows staleness. An old copy does so only if Consul cannot. */
  servesStale(rules: readonly RuleName[], maxStaleMs = 0): boolean {
    if (maxStaleMs > 0 && this.#ageMs(rules) > maxStaleMs) return false;
    return !this.isConsulReachable || this.isCurrent(rules);
  }

  /** Whether clients get an old copy of this rule, because Consul cannot serve them. */
  servesOld(rule: PhaseRule): boolean {
    return isReadLocally(rule) && !this.isConsulReachable && !this.isCurrent([rule]);
  }

  ageMs(scopes: readonly ReadScope[]): number {
    const { phases } = this.#context;
    if (!phases.rules.some(isReadLocally)) return 0;
    // A list over keys of both sides takes Consul's keys from Consul, not from the copy.
    const copied = scopes.filter(
      (scope) => scope.kind !== 'prefix' || routingBelow(phases, scope.prefix).authority !== undefined,
    );
    return Math.min(Math.ceil(this.#ageMs(this.#rulesOf(copied).filter(isReadLocally))), neverProvedMs);
  }

  whileServed(scopes: readonly ReadScope[], endWait: () => void): (() => void) | undefined {
    if (this.#context.phases.rules.every(({ phase }) => phase === 'final')) return undefined;
    this.#waiting.set(endWait, scopes);
    return () => this.#waiting.delete(endWait);
  }

  #proofOf(rule: RuleName): Proof {
    return this.#proofs.get(nameOf(rule)) ?? unproved;
  }

  #ageMs(rules: readonly RuleName[], since: 'completeMs' | 'followedMs' = 'completeMs'): number {
    const nowMs = this.#context.gateway.clock.monoMs();
    return Math.max(0, ...rules.map((rule) => nowMs - this.#proofOf(rule)[since]));
  }

  #rulesOf(scopes: readonly ReadScope[]): readonly PhaseRule[] {
    const { phases } = this.#context;
    return scopes.flatMap((scope) => {
      if (scope.kind === 'prefix') return phases.under(scope.prefix);
      return (
        (scope.kind === 'key' ? phases.ofKey(scope.key) : scope.kind === 'catalog' && phases.catalog) || []
      );
    });
  }

  /** It begins in `shadow`, so that the copy serves reads from the first moment of `local-reads`. */
  async #round(): Promise<number> {
    const { phases, settings } = this.#context;
    const compared = phases.rules.filter(({ phase }) => isCompared(phase));
    const names = new Set(compared.map(nameOf));
    for (const name of this.#proofs.keys()) if (!names.has(name)) this.#proofs.delete(name);
    if (compared.length === 0) return Infinity;
    const served = compared.filter(isReadLocally);
    const isAgeing = !this.isCurrent(served) || this.#ageMs(served, 'followedMs') > settings.lagMsMax / 2;
    const [, isReachable] = await Promise.all([
      this.#prove().catch(() => undefined),
      !isAgeing || this.#reachConsul(),
    ]);
    this.isConsulReachable = isReachable;
    this.#changed();
    return askEveryMs;
  }

  async #prove(): Promise<void> {
    const { gateway, copier } = this.#context;
    if (copier.nodeName === undefined) return;
    const askedMs = gateway.clock.monoMs();
    const { rules, heads } = await ask(gateway, copier.nodeName, calls.copyProof, {});
    await Promise.all(heads.map(({ origin, seq }) => gateway.untilSeen(origin, seq, waitMsMax)));
    for (const { lagMs, scanAgeMs, hasGaps, ...rule } of rules) {
      const completeMs = Math.max(this.completeMs(rule), askedMs - Math.max(lagMs, scanAgeMs));
      // Only the scan finds a key under a new prefix.
      const followedMs = rule.of === 'kv' ? completeMs : Math.max(this.followedMs(rule), askedMs - lagMs);
      this.#proofs.set(nameOf(rule), { completeMs, followedMs, hasGaps });
    }
  }

  async #reachConsul(): Promise<boolean> {
    const { gateway, consul } = this.#context;
    if (consul === undefined) return false;
    const late = new AbortController();
    const asked = consul.forClient.ask({ method: 'GET', path: '/v1/status/leader', signal: late.signal });
    const answer = await inTime(gateway.clock, waitMsMax, asked);
    // An abort closes the connection, also after the response.
    if (answer === undefined) late.abort();
    return answer?.kind === 'answer';
  }

  /** Ends the waits of blocking queries whose data this gateway now serves to fewer readers. They are then routed again. */
  #changed(): void {
    const before = this.#shares;
    const { rules } = this.#context.phases;
    this.#shares = new Map(rules.map((rule) => [nameOf(rule), this.#share(rule)]));
    const lost = rules.filter((rule) => this.#share(rule) < (before.get(nameOf(rule)) ?? 0));
    if (lost.length > 0) {
      for (const [endWait, scopes] of [...this.#waiting])
        if (this.#rulesOf(scopes).some((rule) => lost.includes(rule))) endWait();
    }
    for (const listener of this.#listeners) listener();
  }

  /** Which reads of a rule's data this gateway serves: 3 all, 2 those of `local-reads`, 1 only stale ones, 0 none. */
  #share(rule: PhaseRule): number {
    if (authorityOf(rule.phase) === 'here') return 3;
    if (!isReadLocally(rule)) return 0;
    if (this.isCurrent([rule])) return 2;
    return this.isConsulReachable ? 0 : 1;
  }
}

function isReadLocally({ phase }: PhaseRule): boolean {
  return phase === 'local-reads';
}

function nameOf({ of, prefix }: RuleName): string {
  return `${of} ${prefix}`;
}
