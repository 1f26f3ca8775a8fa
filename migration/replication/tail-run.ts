import { Slots } from '../../src/kernel/slots.ts';
import { setMaxListeners } from 'node:events';
import { Zones, readGrants } from '../../src/state/zones/zones.ts';
import { Kind } from '../../src/state/kinds.ts';
import { copyingOf, type MigrationKind, type PhaseRule } from '../../src/state/migration/phases.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import { keyOfTopic, topic } from '../../src/state/topics.ts';
import type { TailReader } from './reader/tail-reader.ts';
import type { PartContext } from '../ports/parts.ts';
import { Canary } from './canary.ts';
import { CatalogTail } from './catalog/catalog-tail.ts';
import type { TailDeps } from './deps.ts';
import { RequestCounter } from './keys/stored-cache.ts';
import { KeyTail } from './keys/key-tail.ts';
import type { LagMeter } from './lag-meter.ts';
import type { TailLimits } from './limits.ts';
import { SourceAgreement } from './source-agreement.ts';
import type { Throttles } from './throttles.ts';
import { orAborted } from './errors.ts';
import { Task } from '../../src/kernel/task.ts';

export interface TailRunOptions {
  readonly context: PartContext;
  /** The requests of the reader must end when the signal aborts. */
  readonly openReader: (signal: AbortSignal) => TailReader;
  readonly limits: TailLimits;
  readonly throttles: Throttles;
  readonly lag: LagMeter;
  readonly tokenGiven: boolean;
  /** Resolves when an operator lets replication go on. Undefined: it is not paused. */
  readonly paused: () => Promise<void> | undefined;
  readonly isOpen: TailDeps['isOpen'];
  /** Called before records of keys are stored. */
  readonly applying: (records: readonly MirrorRecord[]) => void;
}

type RuleTail = KeyTail | CatalogTail;

/** All replication from Consul, for as long as this gateway is the copier. */
export class TailRun {
  readonly agreement: SourceAgreement;
  readonly canary: Canary;
  readonly #options: TailRunOptions;
  readonly #stop = new AbortController();
  readonly #deps: TailDeps;
  readonly #tails = new Map<string, RuleTail>();
  readonly #requests = new RequestCounter();
  readonly #ended: (() => void)[] = [];
  #zones: Zones;
  #termsVersion = 0;
  #running: Promise<void> = Promise.resolve();
  #changing: Promise<void> = Promise.resolve();

  constructor(options: TailRunOptions) {
    this.#options = options;
    const { context, limits, throttles, tokenGiven } = options;
    const { gateway, phases, evidence, identity } = context;
    const { signal } = this.#stop;
    // Every request under way listens to it.
    setMaxListeners(0, signal);
    const reader = options.openReader(signal);
    this.#zones = new Zones(readGrants(gateway.view));
    this.agreement = new SourceAgreement({
      gateway,
      phases,
      reader,
      evidence,
      throttles,
      tokenGiven,
      signal,
      identity,
      identityMs: limits.identityMs,
      onTimeline: () => this.#rebase(),
    });
    this.canary = new Canary(gateway, reader, signal, limits.canaryMs);
    this.#deps = {
      gateway,
      phases,
      reader,
      limits,
      evidence,
      throttles,
      signal,
      requests: this.#requests,
      source: () => this.agreement.facts,
      timeline: () => this.agreement.timeline,
      termOf: (key) => this.#zones.lentTerm(Kind.kv, key) ?? 0,
      termsVersion: () => this.#termsVersion,
      catalogTerm: () => this.#zones.lentTerm(Kind.node, '') ?? 0,
      fork: (timeline, found) => this.agreement.fork(timeline, found),
      paused: () => options.paused() ?? this.agreement.untilReached(),
      recheckSource: () => this.agreement.recheck(),
      // Some connections are reserved for the blocking queries of the names, the canary and the catalog.
      hotMax: () =>
        Math.max(1, Math.floor((limits.waitingMax - 5 - this.#tails.size) / Math.max(1, this.#tails.size))),
      listSlots: new Slots(limits.listsAtOnce),
      changeSlots: new Slots(limits.changedAtOnce),
      noteLag: (ms) => options.lag.add(ms),
      isOpen: options.isOpen,
      applying: options.applying,
    };
  }

  get tails(): readonly RuleTail[] {
    return [...this.#tails.values()];
  }

  start(): void {
    const { gateway, phases } = this.#options.context;
    this.#ended.push(
      gateway.onCommit((touched) => this.#onCommit(touched)),
      phases.onChange(() => this.#onPhases()),
    );
    this.agreement.start();
    this.#running = this.#afterReached();
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    for (const end of this.#ended.splice(0)) end();
    await this.agreement.stop();
    await this.#running;
    await this.#changing;
    await Promise.all(this.tails.map((tail) => tail.stop()));
  }

  tail(of: MigrationKind, prefix: string): RuleTail | undefined {
    return this.#tails.get(nameOf(of, prefix));
  }

  async #afterReached(): Promise<void> {
    await orAborted(this.agreement.untilReached(), this.#stop.signal);
    if (this.#stop.signal.aborted) return;
    this.#onPhases();
    const { gateway } = this.#options.context;
    const ticks = new Task(gateway.clock, {
      round: (signal) => this.#tick(signal),
      retryMs: this.#options.limits.tickMs,
      onProblem: (why) => gateway.log.error({ why }, 'the regular check of replicated keys failed'),
    });
    await Promise.all([this.canary.run(), ticks.runUntil(this.#stop.signal)]);
  }

  async #tick(signal: AbortSignal): Promise<number> {
    // The sleep comes first, because the tails have only just started at the first round.
    await this.#deps.gateway.clock.sleep(this.#options.limits.tickMs, signal);
    await orAborted(this.#deps.paused(), signal);
    for (const tail of this.tails) {
      if (!signal.aborted && tail instanceof KeyTail) await tail.tick();
    }
    return 0;
  }

  #onCommit(touched: ReadonlySet<string>): void {
    if (touched.has(topic.zones)) {
      this.#zones = new Zones(readGrants(this.#options.context.gateway.view));
      this.#termsVersion += 1;
      this.#onPhases();
    }
    for (const each of touched) {
      const key = keyOfTopic(each);
      if (key === undefined) continue;
      for (const tail of this.#tails.values()) if (tail instanceof KeyTail) tail.touched(key);
    }
  }

  #onPhases(): void {
    this.agreement.learnTimeline();
    if (!this.agreement.isReached || this.#stop.signal.aborted) return;
    // One change after the other, so that the old tail of a rule has stopped before its new one starts.
    this.#changing = this.#changing.then(() => this.#reconcile());
  }

  async #reconcile(): Promise<void> {
    const { phases } = this.#options.context;
    const wanted = new Map<string, PhaseRule>();
    for (const rule of phases.rules) {
      if (copyingOf(rule.phase) === 'from-source') wanted.set(nameOf(rule.of, rule.prefix), rule);
    }
    for (const [name, tail] of this.#tails) {
      const rule = wanted.get(name);
      if (rule !== undefined && rule.term === tail.rule.term && this.#goesOn(tail.rule, rule)) continue;
      this.#tails.delete(name);
      await tail.stop();
    }
    if (this.#stop.signal.aborted) return;
    for (const [name, rule] of wanted) {
      if (this.#tails.has(name)) continue;
      const tail = rule.of === 'kv' ? new KeyTail(rule, this.#deps) : new CatalogTail(rule, this.#deps);
      this.#tails.set(name, tail);
      tail.start();
    }
  }

  /** Whether the tail can continue unchanged, because the rule's new phase replicates in the same way. */
  #goesOn(before: PhaseRule, now: PhaseRule): boolean {
    return before.step === now.step || before.of === 'kv';
  }

  #rebase(): void {
    for (const tail of this.#tails.values()) tail.rebase();
    this.#onPhases();
  }
}

function nameOf(of: MigrationKind, prefix: string): string {
  return `${of} ${prefix}`;
}
