// Replication from Consul to the gateways. Its status and metrics keep the released name `tail`.
//
// Promise: before a cutover, the gateways converge on what Consul has, including writes that bypassed the gateways.
//
// Mechanism: one gateway, the copier, divides keys (keys/) and the catalog (catalog/) into parts, and reads those that have
// changed (follow/). Pure functions (rules/) decide what each response proves.
//
// Rules:
// R1. An entry is stored under Consul's index, and the greatest version wins. So copying twice, or by two copiers, is harmless.
// R2. An entry is deleted only if a response proves that Consul lacks it. A shorter list alone is no proof.
// R3. If Consul contradicts an earlier response, its history was replaced: a new timeline begins, and everything is compared.
// R4. An unusually large deletion of keys waits for an operator. One in the catalog does not: clients must stop calling dead
//     instances, as Consul's own clients do.

import { bytes, count, duration } from '../../compat/text/format.ts';
import { RateMeter } from '../terminal/rate-meter.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import type { MigrationKind } from '../../src/state/migration/phases.ts';
import type { ReplicationReader } from './reader/replication-reader.ts';
import type {
  Compared,
  CompareOptions,
  MigrationPart,
  ReplicationControl,
  ReplicationLag,
  ReplicationProgress,
  ConsulContext,
} from '../ports/parts.ts';
import { isOver } from '../ports/is-over.ts';
import { KeyReplication } from './keys/key-replication.ts';
import { defaultReplicationLimits, type ReplicationLimits } from './limits.ts';
import { ReplicationRun } from './replication-run.ts';
import { Throttles } from './throttles.ts';
import { HttpReplicationReader } from './reader/http-replication-reader.ts';
import type { RuleReplication } from './rule-replication.ts';
import { pollingAdvice } from './forecast.ts';
import type { Role } from './follow/part.ts';
import type { PartsStatus } from '../status.ts';
import { firstProblem } from '../ports/problem.ts';
import { LagMeter } from './lag-meter.ts';
import type { RequestTiming } from '../consul/consul.ts';
import { eventLoopLoad } from '../ports/event-loop-load.ts';
import { ClientFirstThrottle } from './client-first-throttle.ts';

/** Replicates from Consul to the fleet, for as long as this gateway is the copier. */
export interface ConsulReplication extends MigrationPart<PartsStatus['tail']>, ReplicationControl {
  /** Keys whose lock a session of Consul holds. Only the copier knows them. */
  heldLocks(): ReadonlySet<string>;
  /** Takes the other cluster that responds at Consul's address as the Consul to migrate. False: there is none. */
  acceptOtherCluster(): boolean;
}

export interface ReplicationOptions {
  readonly limits?: Partial<ReplicationLimits>;
  /** Whether a dual write of the key is under way here, or waits for a repair. */
  readonly isOpen?: (key: string) => boolean;
  /** See `ReplicationDeps`. */
  readonly isBypassed?: (prefix: string) => boolean;
  /** Called before records of keys are stored. */
  readonly applying?: (records: readonly MirrorRecord[]) => void;
  /** In place of the reader over HTTP. */
  readonly reader?: ReplicationReader;
}

export function openConsulReplication(
  context: ConsulContext,
  options: ReplicationOptions = {},
): ConsulReplication {
  return new LiveConsulReplication(context, options);
}

/** A lag up to this is that of an idle Consul, and has no cause. */
const unexplainedLagMsMax = 2 * defaultReplicationLimits.tickMs;

class LiveConsulReplication implements ConsulReplication {
  readonly #context: ConsulContext;
  readonly #options: ReplicationOptions;
  readonly #limits: ReplicationLimits;
  readonly #throttles: Throttles;
  readonly #lagMeter: LagMeter;
  readonly #throttle: ClientFirstThrottle;
  readonly #noteLag: (ms: number) => void;
  readonly #rates = new Map<string, RateMeter>();
  #run: ReplicationRun | undefined;
  #changing: Promise<void> = Promise.resolve();
  #ended: (() => void)[] = [];
  #isStopped = false;
  #paused: { readonly reason: string; readonly over: Promise<void>; readonly end: () => void } | undefined;

  constructor(context: ConsulContext, options: ReplicationOptions) {
    this.#context = context;
    this.#options = options;
    const { gateway } = context;
    this.#limits = { ...defaultReplicationLimits, ...options.limits };
    this.#throttles = new Throttles(gateway.clock.monoMs);
    this.#lagMeter = new LagMeter(gateway.clock.monoMs, eventLoopLoad());
    this.#throttle = new ClientFirstThrottle({
      clock: gateway.clock,
      throttles: this.#throttles,
      lagMeter: this.#lagMeter,
      areClientsSlow: () => gateway.slowClients?.areAnywhere() === true,
      servedLagMs: () => this.#servedLagMs,
      lagMsMax: () => context.settings.lagMsMax,
    });
    this.#noteLag = gateway.metrics.histogram('tail.lag_ms');
    gateway.metrics.gauge('tail.running', () => (this.#run === undefined ? 0 : 1));
    gateway.metrics.gauge('tail.canary_ms', () => this.#lagsMs(this.#keyReplications()).at(-1) ?? 0);
    gateway.metrics.gauge('tail.leaves', () =>
      this.#keyReplications().reduce((sum, replication) => sum + replication.table.all.length, 0),
    );
    gateway.metrics.gauge('tail.items', () =>
      this.#keyReplications().reduce((sum, replication) => sum + replication.table.totals.items, 0),
    );
    gateway.metrics.gauge('tail.held_locks', () => this.#lockCount);
  }

  start(): void {
    const { copier, phases } = this.#context;
    this.#ended = [copier.onChange(() => this.#reconsider()), phases.onChange(() => this.#reconsider())];
    this.#reconsider();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const end of this.#ended.splice(0)) end();
    this.#reconsider();
    await this.#changing;
  }

  get paused(): string | undefined {
    return this.#paused?.reason;
  }

  pause(reason: string): void {
    this.#paused?.end();
    let end = (): void => undefined;
    const over = new Promise<void>((resolve) => (end = resolve));
    this.#paused = { reason, over, end };
    this.#context.evidence.mark('pause', reason);
  }

  resume(): void {
    const paused = this.#paused;
    if (paused === undefined) return;
    this.#paused = undefined;
    paused.end();
    this.#context.evidence.mark('resume', '');
  }

  answerBreaker(prefix: string, allow: boolean): boolean {
    return this.#keyReplications()
      .map((replication) => replication.answerBreaker(prefix, allow))
      .includes(true);
  }

  acceptOtherCluster(): boolean {
    return this.#run?.agreement.acceptOther() ?? false;
  }

  heldLocks(): ReadonlySet<string> {
    return new Set(this.#keyReplications().flatMap((replication) => replication.table.locks));
  }

  get #lockCount(): number {
    return this.#keyReplications().reduce((sum, { table }) => sum + table.totals.locks, 0);
  }

  async compareNow(of: MigrationKind, prefix: string, options: CompareOptions): Promise<Compared> {
    return this.#throttle.forStep(() => this.#running().compare(of, prefix, options));
  }

  async closeCatalog(): Promise<number> {
    return this.#throttle.forStep(() => this.#running().closeCatalog());
  }

  #running(): ReplicationRun {
    if (this.#run === undefined) throw new Error('this gateway does not replicate from Consul');
    return this.#run;
  }

  lag(of: MigrationKind, prefix: string): ReplicationLag | undefined {
    const run = this.#run;
    const replication = run?.replication(of, prefix);
    return run && replication && this.#lagOf(run, replication);
  }

  #lagOf({ agreement }: ReplicationRun, replication: RuleReplication): ReplicationLag {
    const backfilled = replication.parts.isCopied && replication.timeline === agreement.timeline;
    const isTroubled = agreement.other !== undefined || agreement.problem !== undefined;
    const isKnown = backfilled && !isTroubled && this.#paused === undefined;
    const lagMs = isKnown ? this.#lagMs(replication) : Infinity;
    // Deletions that are held back are a cause of their own.
    const hasCause = isKnown && lagMs > unexplainedLagMsMax && replication.breaker?.isTripped !== true;
    return { backfilled, lagMs, lagCause: hasCause ? this.#lagMeter.cause : undefined };
  }

  progress(of: MigrationKind, prefix: string): ReplicationProgress | undefined {
    const run = this.#run;
    const replication = run?.replication(of, prefix);
    if (run === undefined || replication === undefined) return undefined;
    const { parts, breaker, size, uncopied } = replication;
    const trouble = run.agreement.other === undefined ? run.agreement.problem : 'other-cluster';
    const { backfilled, lagMs, lagCause } = this.#lagOf(run, replication);
    const counts = parts.counts;
    const names = of === 'catalog' ? of : undefined;
    const rate = this.#rate(`${of} ${prefix}`, size.items, size.total ?? size.items);
    // Consul does not tell how many instances it has, only how many services.
    const { etaMs } = of === 'kv' ? rate : this.#rate('parts', counts.read, counts.all);
    const isLate = Number.isFinite(lagMs) && lagMs > this.#context.settings.lagMsMax / 2;
    const ageMs = (...roles: readonly Role[]): number | undefined => finite(parts.ageMs(...roles));
    return {
      backfilled,
      items: size.items,
      itemsTotal: size.total,
      bytes: size.bytes,
      uncopied,
      itemsPerSecond: rate.perSecond,
      etaMs: backfilled ? 0 : etaMs,
      lagMs,
      lagCause,
      healthLagMs: of === 'catalog' ? ageMs('health') : undefined,
      auditAgeMs: finite(Math.max(parts.ageMs('scan'), replication.unreadAgeMs ?? 0)),
      parts: counts,
      throttledBy: [
        ...this.#throttledBy(),
        ...(breaker?.isTripped === true ? ['mass delete held back'] : []),
        ...(isLate && counts.polled > 0 ? [pollingAdvice(counts.polled, counts.all)] : []),
      ],
      breaker: breaker?.question,
      verifiedThroughIndex: parts.verifiedThroughIndex,
      ...firstProblem(
        [trouble, { kind: 'unanswered', names: [] }],
        [parts.problem, { kind: 'unreadable', names }],
        [replication.uncertainty, { kind: 'uncopied', names }],
      ),
    };
  }

  /** The age of the oldest part, or of deletions that are held back. The scan is shown apart, because it is rare in a large store. */
  #lagMs({ parts, breaker }: RuleReplication): number {
    const withheldMs =
      breaker?.isTripped === true ? this.#context.gateway.clock.monoMs() - breaker.withheldSinceMs : 0;
    return Math.max(withheldMs, parts.ageMs('health', 'list', 'data'));
  }

  get #servedLagMs(): number {
    const served = this.#context.phases.rules.filter(({ phase }) => phase === 'local-reads');
    return Math.max(0, ...served.map(({ of, prefix }) => this.lag(of, prefix)?.lagMs ?? Infinity));
  }

  /** The known lags of these rules, ascending. */
  #lagsMs(replications: readonly RuleReplication[]): readonly number[] {
    return replications
      .flatMap((replication) => finite(this.#lagMs(replication)) ?? [])
      .toSorted((a, b) => a - b);
  }

  status(): PartsStatus['tail'] & Record<string, unknown> {
    const run = this.#run;
    const { rules } = this.#context.phases;
    const lagsMs = this.#lagsMs(run?.replications ?? []);
    return {
      running: run !== undefined,
      paused: this.paused,
      source:
        run?.agreement.isReached === true
          ? { ...run.agreement.facts, timeline: run.agreement.timeline }
          : undefined,
      otherCluster: run?.agreement.other,
      problem: run?.agreement.problem,
      throttledBy: this.#throttledBy(),
      lagMs: {
        p50: lagsMs[lagsMs.length >> 1],
        p99: lagsMs.at(-1),
        canary: this.#lagsMs(this.#keyReplications()).at(-1),
      },
      // For scripts that read this field. No canary is written.
      canaryMayWrite: null,
      reads: this.#context.consul.readRate,
      heldLocks: this.#lockCount,
      rules: rules.flatMap(({ of, prefix }) => {
        const progress = this.progress(of, prefix);
        const replication = run?.replication(of, prefix);
        if (progress === undefined || replication === undefined) return [];
        const details =
          replication instanceof KeyReplication ? keyDetails(replication) : { counts: replication.counts };
        // The names of uncopied keys are shown only with the rule's status, where they are filtered by the caller's token.
        const { uncopied: _, ...counts } = progress;
        return [{ of, prefix, line: lineOf(prefix, progress), ...counts, ...details }];
      }),
    };
  }

  #rate(
    name: string,
    done: number,
    total: number,
  ): { readonly perSecond: number; readonly etaMs: number | undefined } {
    const { monoMs } = this.#context.gateway.clock;
    let meter = this.#rates.get(name);
    if (meter === undefined) this.#rates.set(name, (meter = new RateMeter(monoMs())));
    const { perSecond, etaMs } = meter.update(done, total, monoMs());
    return { perSecond: Math.max(0, perSecond ?? 0), etaMs: etaMs ?? undefined };
  }

  #throttledBy(): readonly string[] {
    const other = this.#run?.agreement.other;
    return [
      ...(this.#paused === undefined ? [] : [`paused: ${this.#paused.reason}`]),
      ...(other === undefined ? [] : [`other-cluster: expected ${other.expected}, found ${other.found}`]),
      ...this.#throttles.list(),
    ];
  }

  #keyReplications(): readonly KeyReplication[] {
    return (this.#run?.replications ?? []).filter((replication) => replication instanceof KeyReplication);
  }

  /** Starts or stops copying as the settings say. One change after the other. */
  #reconsider(): void {
    this.#changing = this.#changing.then(async () => {
      const { copier, phases } = this.#context;
      const isWanted = !this.#isStopped && copier.isThisGateway && phases.known && !isOver(phases);
      if (isWanted === (this.#run !== undefined)) return;
      if (isWanted) this.#begin();
      else {
        const run = this.#run;
        this.#run = undefined;
        await run?.stop();
      }
    });
  }

  #begin(): void {
    const { consul } = this.#context;
    const onDelay = (reason: string, forMs: number): void => this.#throttles.note(reason, forMs);
    const onTimed = (timing: RequestTiming): void => this.#lagMeter.add(timing);
    this.#run = new ReplicationRun({
      context: this.#context,
      openReader: (signal, priority) =>
        this.#options.reader ??
        new HttpReplicationReader(
          consul.with({
            signal,
            priority,
            onDelay,
            onTimed,
            staysAtAddress: true,
            ...(priority === 'replication' && { before: () => this.#throttle.beforeRequest(signal) }),
          }),
        ),
      limits: this.#limits,
      throttles: this.#throttles,
      noteLag: this.#noteLag,
      paused: () => this.#paused?.over,
      isOpen: this.#options.isOpen ?? (() => false),
      isBypassed: this.#options.isBypassed ?? (() => false),
      applying: this.#options.applying ?? (() => undefined),
    });
    this.#run.start();
  }
}

function finite(ms: number): number | undefined {
  return Number.isFinite(ms) ? ms : undefined;
}

function keyDetails({ counts, table, parts, uncopied, breaker }: KeyReplication): object {
  return {
    counts,
    leaves: table.all.length,
    hotLeaves: table.all.length - parts.unwatched,
    kept: table.totals.kept,
    skipped: uncopied.count,
    withheld: table.totals.unproved + breaker.size,
    heldLocks: table.totals.locks,
  };
}

/** `app/: 41,203 of 100,000, 52.1 MiB, 18,400/s, 3.2 s left`, or `app/: 100,000, 130 MiB, 12 ms behind` after the initial copy. */
function lineOf(prefix: string, progress: ReplicationProgress): string {
  const total = progress.itemsTotal === undefined ? '' : ` of ${count(progress.itemsTotal)}`;
  const name = prefix === '' ? 'all' : prefix;
  const size = progress.bytes === 0 ? '' : `, ${bytes(progress.bytes)}`;
  if (!progress.backfilled) {
    const left = progress.etaMs === undefined ? '' : `, ${duration(progress.etaMs)} left`;
    return `${name}: ${count(progress.items)}${total}${size}, ${count(progress.itemsPerSecond)}/s${left}`;
  }
  const lag = Number.isFinite(progress.lagMs) ? `${duration(progress.lagMs)} behind` : 'lag not known';
  return `${name}: ${count(progress.items)}${size}, ${lag}`;
}
