// Replication from Consul to the gateways. The code that follows one rule is called its *tail*.
//
// Promise: before a cutover, the gateways converge on what Consul has, including writes that bypassed the gateways.
//
// Mechanism: one gateway, the copier, lists keys (keys/) and the catalog (catalog/) with blocking queries. Pure functions
// (rules/) decide what each response proves, and the differences are committed together with a cursor.
//
// Rules:
// R1. An entry is stored under Consul's index, and the greatest version wins. So copying twice, or by two copiers, is harmless.
// R2. An entry is deleted only if a response proves that Consul lacks it. A shorter list alone is no proof.
// R3. If Consul contradicts an earlier response, its history was replaced: a new timeline begins, and everything is compared.
// R4. An unusually large deletion waits for an operator.

import { bytes, count, duration } from '../../compat/cli/terminal/format.ts';
import { RateMeter } from '../terminal/rate-meter.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import type { MigrationKind } from '../../src/state/migration/phases.ts';
import type { TailReader } from './reader/tail-reader.ts';
import type { MigrationPart, TailControl, TailProgress, ConsulContext } from '../ports/parts.ts';
import { isOver } from '../ports/is-over.ts';
import { CatalogTail } from './catalog/catalog-tail.ts';
import type { KeyTail } from './keys/key-tail.ts';
import { LagMeter } from './lag-meter.ts';
import { limitsOf, type TailLimits } from './limits.ts';
import { TailRun } from './tail-run.ts';
import { Throttles } from './throttles.ts';
import { HttpTailReader } from './reader/http-tail-reader.ts';

/** Replicates from Consul to the fleet, for as long as this gateway is the copier. */
export interface Tail extends MigrationPart, TailControl {
  /** Keys whose lock a session of Consul holds. Only the copier knows them. */
  heldLocks(): ReadonlySet<string>;
  /** Takes the other cluster that responds at Consul's address as the Consul to migrate. False: there is none. */
  acceptOtherCluster(): boolean;
}

export interface TailOptions {
  readonly limits?: Partial<TailLimits>;
  /** Whether a dual write of the key is under way here, or waits for a repair. */
  readonly isOpen?: (key: string) => boolean;
  /** Called before records of keys are stored. */
  readonly applying?: (records: readonly MirrorRecord[]) => void;
  /** In place of the reader over HTTP. */
  readonly reader?: TailReader;
}

export function openTail(context: ConsulContext, options: TailOptions = {}): Tail {
  return new LiveTail(context, options);
}

class LiveTail implements Tail {
  readonly #context: ConsulContext;
  readonly #options: TailOptions;
  readonly #limits: TailLimits;
  readonly #throttles: Throttles;
  readonly #lag: LagMeter;
  readonly #rates = new Map<string, RateMeter>();
  #run: TailRun | undefined;
  #changing: Promise<void> = Promise.resolve();
  #ended: (() => void)[] = [];
  #isStopped = false;
  #paused: { readonly reason: string; readonly over: Promise<void>; readonly end: () => void } | undefined;

  constructor(context: ConsulContext, options: TailOptions) {
    this.#context = context;
    this.#options = options;
    const { gateway, settings } = context;
    this.#limits = { ...limitsOf(settings.source), ...options.limits };
    this.#throttles = new Throttles(gateway.clock.monoMs);
    const histogram = gateway.metrics.histogram('tail.lag_ms');
    this.#lag = new LagMeter(gateway.clock.monoMs, histogram);
    gateway.metrics.gauge('tail.running', () => (this.#run === undefined ? 0 : 1));
    gateway.metrics.gauge('tail.canary_ms', () => this.#run?.canary.lagMs ?? 0);
    gateway.metrics.gauge('tail.leaves', () =>
      this.#kvTails().reduce((sum, tail) => sum + tail.leaves.length, 0),
    );
    gateway.metrics.gauge('tail.items', () => this.#kvTails().reduce((sum, tail) => sum + itemsOf(tail), 0));
    gateway.metrics.gauge('tail.held_locks', () => this.heldLocks().size);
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
    let answered = false;
    for (const tail of this.#run?.tails ?? []) {
      if (!(tail instanceof CatalogTail)) answered = tail.breaker.answer(prefix, allow) || answered;
      else if (prefix === '') answered = tail.answerBreaker(allow) || answered;
    }
    return answered;
  }

  acceptOtherCluster(): boolean {
    return this.#run?.agreement.acceptOther() ?? false;
  }

  heldLocks(): ReadonlySet<string> {
    return new Set(this.#kvTails().flatMap((tail) => tail.leaves.flatMap((leaf) => leaf.locks)));
  }

  async compareNow(
    of: MigrationKind,
    prefix: string,
    waitMs: number,
    isPaused = false,
  ): Promise<{ readonly entries: number; readonly changed: number }> {
    const run = this.#run;
    if (run === undefined) throw new Error('this gateway does not replicate from Consul');
    const around = this.#context.phases.ofKey(prefix)?.prefix;
    const tails = run.tails.filter(({ rule }) => {
      if (rule.of !== of) return false;
      return of === 'catalog' || rule.prefix.startsWith(prefix) || rule.prefix === around;
    });
    if (tails.length === 0)
      throw new Error(`nothing under ${JSON.stringify(prefix)} is replicated from Consul`);
    const ends = await Promise.all(
      tails.map((tail) =>
        tail instanceof CatalogTail
          ? tail.compareNow(waitMs, isPaused)
          : tail.compareNow(prefix, waitMs, isPaused),
      ),
    );
    return {
      entries: ends.reduce((sum, { entries }) => sum + entries, 0),
      changed: ends.reduce((sum, { changed }) => sum + changed, 0),
    };
  }

  progress(of: MigrationKind, prefix: string): TailProgress | undefined {
    const run = this.#run;
    const tail = run?.tail(of, prefix);
    if (run === undefined || tail === undefined) return undefined;
    const trouble = run.agreement.other === undefined ? run.agreement.problem : 'other-cluster';
    return tail instanceof CatalogTail
      ? this.#ofCatalog(run, tail, trouble)
      : this.#ofKeys(run, tail, trouble);
  }

  status(): object {
    const run = this.#run;
    const { rules } = this.#context.phases;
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
      lagMs: { p50: this.#lag.quantile(0.5), p99: this.#lag.quantile(0.99), canary: run?.canary.lagMs },
      canaryMayWrite: run?.canary.mayWrite,
      heldLocks: this.heldLocks().size,
      rules: rules.flatMap(({ of, prefix }) => {
        const progress = this.progress(of, prefix);
        const tail = run?.tail(of, prefix);
        if (progress === undefined || tail === undefined) return [];
        const details = tail instanceof CatalogTail ? catalogDetails(tail) : keyDetails(tail);
        // The names of uncopied keys are shown only with the rule's status, where they are filtered by the caller's token.
        const { uncopied: _, ...counts } = progress;
        return [{ of, prefix, line: lineOf(prefix, progress), ...counts, ...details }];
      }),
    };
  }

  #ofKeys(run: TailRun, tail: KeyTail, trouble: string | undefined): TailProgress {
    const now = this.#context.gateway.clock.monoMs();
    const { leaves } = tail;
    const compared = leaves.filter((leaf) => leaf.compared);
    const { uncopied } = tail;
    const items = compared.reduce((sum, leaf) => sum + Math.max(0, leaf.items - leaf.skipped.length), 0);
    const backfilled = leaves.length > 0 && compared.length === leaves.length;
    const itemsTotal =
      tail.namesTotal === undefined
        ? undefined
        : Math.max(items + uncopied.count, backfilled ? 0 : tail.namesTotal);
    const rate = this.#rate(`kv ${tail.rule.prefix}`, items, itemsTotal ?? items);
    const questions = leaves.flatMap((leaf) => (leaf.question === undefined ? [] : [leaf.question]));
    const problem = trouble ?? tail.trouble ?? tail.uncertainty ?? run.canary.uncertainty;
    const lags = leaves.map((leaf) => {
      if (leaf.problem !== undefined || leaf.lastDelayed !== undefined || !leaf.hot)
        return now - leaf.heardAtMs;
      return leaf.pendingSinceMs === undefined ? 0 : now - leaf.pendingSinceMs;
    });
    const known = Math.max(
      0,
      run.canary.openMs > 2000 ? run.canary.openMs : 0,
      this.#lag.quantile(0.99) ?? 0,
      ...lags,
    );
    // A leaf that this process has not compared yet says nothing about the lag.
    const isLooked = leaves.every((leaf) => leaf.comparedAtMs >= 0 || leaf.absenceIgnored !== null);
    const isKnown = backfilled && isLooked && trouble === undefined && this.#paused === undefined;
    return {
      backfilled,
      items,
      itemsTotal,
      uncopied,
      problem,
      bytes: compared.reduce((sum, leaf) => sum + leaf.bytes, 0),
      itemsPerSecond: rate.perSecond,
      etaMs: backfilled ? 0 : rate.etaMs,
      lagMs: isKnown ? known : Number.POSITIVE_INFINITY,
      throttledBy: this.#throttledBy(),
      breaker: breakerText(questions),
      verifiedThroughIndex: tail.verifiedThroughIndex,
    };
  }

  #ofCatalog(_run: TailRun, tail: CatalogTail, trouble: string | undefined): TailProgress {
    const now = this.#context.gateway.clock.monoMs();
    const rate = this.#rate('catalog', tail.items, tail.items);
    const isKnown = tail.compared && trouble === undefined && this.#paused === undefined;
    const pending = tail.pendingSinceMs === undefined ? 0 : now - tail.pendingSinceMs;
    const open =
      tail.problem === undefined && tail.question === undefined ? pending : now - tail.comparedAtMs;
    return {
      backfilled: tail.compared,
      items: tail.items,
      bytes: 0,
      itemsTotal: tail.compared ? tail.items : undefined,
      itemsPerSecond: rate.perSecond,
      etaMs: tail.compared ? 0 : undefined,
      lagMs: isKnown ? open : Number.POSITIVE_INFINITY,
      throttledBy: this.#throttledBy(),
      breaker: breakerText(tail.question === undefined ? [] : [tail.question]),
      verifiedThroughIndex: tail.verifiedThroughIndex,
      problem: trouble ?? tail.problem ?? tail.uncertainty,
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

  #kvTails(): readonly KeyTail[] {
    return (this.#run?.tails ?? []).filter((tail): tail is KeyTail => !(tail instanceof CatalogTail));
  }

  /** Starts or stops copying as the settings say. One change after the other. */
  #reconsider(): void {
    this.#changing = this.#changing.then(async () => {
      const { copier, phases } = this.#context;
      const isWanted = !this.#isStopped && copier.isHere && phases.known && !isOver(phases);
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
    this.#run = new TailRun({
      context: this.#context,
      openReader: (signal) =>
        this.#options.reader ?? new HttpTailReader(consul.with({ signal, onDelay, staysAtAddress: true })),
      limits: this.#limits,
      throttles: this.#throttles,
      lag: this.#lag,
      tokenGiven: consul.token !== '',
      paused: () => this.#paused?.over,
      isOpen: this.#options.isOpen ?? (() => false),
      applying: this.#options.applying ?? (() => undefined),
    });
    this.#run.start();
  }
}

function itemsOf(tail: KeyTail): number {
  return tail.leaves.reduce((sum, leaf) => sum + leaf.items, 0);
}

function breakerText(
  questions: readonly {
    readonly where: string;
    readonly deletes: number;
    readonly live: number;
    readonly examples: readonly string[];
  }[],
): string | undefined {
  const [first] = questions;
  if (first === undefined) return undefined;
  const { where, deletes, live, examples } = first;
  const more = questions.length === 1 ? '' : `, and ${questions.length - 1} more such places`;
  return `${count(deletes)} of ${count(live)} under ${where} are gone at Consul (${examples.join(', ')})${more}`;
}

function keyDetails(tail: KeyTail): object {
  const sum = (of: (leaf: KeyTail['leaves'][number]) => number): number =>
    tail.leaves.reduce((all, leaf) => all + of(leaf), 0);
  return {
    counts: tail.counts,
    leaves: tail.leaves.length,
    hotLeaves: sum((leaf) => (leaf.hot ? 1 : 0)),
    kept: sum((leaf) => leaf.kept),
    skipped: tail.uncopied.count,
    withheld: sum((leaf) => leaf.unproved + leaf.forbidden),
    heldLocks: sum((leaf) => leaf.locks.length),
  };
}

function catalogDetails(tail: CatalogTail): object {
  return { counts: tail.counts };
}

/** `app/: 41,203 of 100,000, 52.1 MiB, 18,400/s, 3.2 s left`, or `app/: 100,000, 130 MiB, 12 ms behind` after the initial copy. */
function lineOf(prefix: string, progress: TailProgress): string {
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
