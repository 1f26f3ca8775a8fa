import { setMaxListeners } from 'node:events';
import { until } from '../../src/kernel/clock.ts';

import { Kind } from '../../src/state/kinds.ts';
import {
  copyingOf,
  rehearsalPrefix,
  type MigrationKind,
  type PhaseRule,
} from '../../src/state/migration/phases.ts';
import { topic } from '../../src/state/topics.ts';
import { Zones, readGrants } from '../../src/state/zones/zones.ts';
import { gatewayKey } from '../consul/rules/gateway-keys.ts';
import type { Compared, CompareOptions, ConsulContext } from '../ports/parts.ts';
import { CatalogReplication } from './catalog/catalog-replication.ts';
import { closingPass, type PausedCatalog } from './cutover/closing-pass.ts';
import { Comparison } from './cutover/comparison.ts';
import type { TailDeps } from './deps.ts';
import { orAborted } from './errors.ts';
import { PartFollower } from './follow/part-follower.ts';
import { provenIndex, type TableName } from './follow/part.ts';
import { KeyReplication } from './keys/key-replication.ts';
import type { TailReader } from './reader/tail-reader.ts';
import type { RuleTail } from './rule-tail.ts';
import { SourceAgreement } from './source-agreement.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { closingMsMax } from '../calls/table.ts';
import { ReadSlots } from './read-slots.ts';

export interface TailRunOptions extends Pick<
  TailDeps,
  'limits' | 'throttles' | 'noteLag' | 'isOpen' | 'applying'
> {
  readonly context: ConsulContext;
  /** The requests of the reader must end when the signal aborts. */
  readonly openReader: (signal: AbortSignal, priority: 'step' | 'replication') => TailReader;
  /** Resolves when an operator lets replication go on. Undefined: it is not paused. */
  readonly paused: () => Promise<void> | undefined;
}

interface Running {
  readonly tail: RuleTail;
  /** What `#basisOf` said when the tail began. */
  readonly basis: string;
  comparison?: Comparison;
}

/** All replication from Consul, for as long as this gateway is the copier. */
export class TailRun {
  readonly agreement: SourceAgreement;
  readonly #stop = new AbortController();
  readonly #deps: TailDeps;
  readonly #follower: PartFollower;
  readonly #tails = new Map<string, Running>();
  readonly #ended: (() => void)[] = [];
  #zones: Zones;
  #prefixes: ReadonlySet<string> = new Set();
  /** Set if the last write pause of the catalog had no whole pass. */
  #pausedCatalog: PausedCatalog | undefined;
  #closing: Promise<number> | undefined;
  #running: Promise<void> = Promise.resolve();
  #changing: Promise<void> = Promise.resolve();

  constructor({ context, openReader, paused, ...shared }: TailRunOptions) {
    const { gateway, phases, evidence, identity, consul, settings } = context;
    const { signal } = this.#stop;
    // Every request under way listens to it.
    setMaxListeners(0, signal);
    const reader = openReader(signal, 'replication');
    this.#zones = new Zones(readGrants(gateway.view));
    this.agreement = new SourceAgreement({
      gateway,
      phases,
      reader,
      evidence,
      throttles: shared.throttles,
      tokenGiven: consul.token !== '',
      signal,
      identity,
      identityMs: shared.limits.identityMs,
      onTimeline: () => this.#onChange(),
    });
    this.#deps = {
      ...shared,
      gateway,
      phases,
      reader,
      stepReader: openReader(signal, 'step'),
      requestsPerSecondMax: settings.source.requestsPerSecondMax,
      evidence,
      signal,
      source: () => this.agreement.facts,
      timeline: () => this.agreement.timeline,
      zones: () => this.#zones,
      fork: (timeline, found) => this.agreement.fork(timeline, found),
      paused: () => paused() ?? this.agreement.untilReached(),
      recheckSource: () => this.agreement.recheck(),
      confirmSource: () => this.agreement.confirm(),
      readSlots: new ReadSlots(),
    };
    this.#follower = new PartFollower(this.#deps, (table) => this.#tableIndex(table));
  }

  get tails(): readonly RuleTail[] {
    return [...this.#tails.values()].map(({ tail }) => tail);
  }

  start(): void {
    const { gateway, phases } = this.#deps;
    this.#ended.push(
      gateway.onCommit((touched) => this.#onCommit(touched)),
      phases.onChange(() => this.#onChange()),
    );
    this.agreement.start();
    this.#running = this.#follower.run();
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    for (const end of this.#ended.splice(0)) end();
    this.#changing = this.#changing.then(() => this.#reconcile());
    await this.#changing;
    await this.agreement.stop();
    await this.#running;
  }

  tail(of: MigrationKind, prefix: string): RuleTail | undefined {
    return this.#tails.get(nameOf(of, prefix))?.tail;
  }

  /** As `TailControl.compareNow`. */
  async compare(of: MigrationKind, prefix: string, options: CompareOptions): Promise<Compared> {
    const { gateway, phases } = this.#deps;
    const endMs = gateway.clock.monoMs() + options.waitMs;
    // A comparison that finds a restored Consul goes on with the tail of the next timeline.
    for (;;) {
      const rule = of === 'kv' ? phases.ofKey(prefix) : phases.catalog;
      if (rule === undefined || copyingOf(rule.phase) !== 'from-source')
        throw new Error(`nothing under ${JSON.stringify(prefix)} is replicated from Consul`);
      const current = (): Running | undefined => {
        const running = this.#tails.get(nameOf(of, rule.prefix));
        return running !== undefined && running.basis === this.#basisOf(rule) ? running : undefined;
      };
      const leftMs = (): number => endMs - gateway.clock.monoMs();
      await until(gateway.clock, () => current() !== undefined || this.#stop.signal.aborted, leftMs());
      const running = current();
      if (running === undefined)
        throw new Error(`replication does not run: ${this.agreement.problem ?? 'try again'}`);
      try {
        const compared = await this.#compare(running, { ...options, waitMs: leftMs() });
        if (current() === running) return compared;
      } catch (error) {
        if (current() === running || leftMs() <= 0) throw error;
      }
    }
  }

  async #compare(
    running: Running,
    { waitMs, isPaused = false, gateways }: CompareOptions,
  ): Promise<Compared> {
    const { tail } = running;
    const changes = (): number => tail.counts.copied + tail.counts.deleted;
    const before = changes();
    if (!isPaused) running.comparison?.close();
    const comparison = (isPaused && running.comparison) || new Comparison(this.#deps, tail);
    running.comparison = comparison;
    const whyLate = (): string => {
      const what = tail.rule.of === 'kv' ? 'the keys were' : 'the catalog was';
      const whole =
        comparison.whyWhole === undefined
          ? ''
          : `everything had to be compared, because ${comparison.whyWhole}`;
      const slow = isPaused ? `${whole || 'Consul is slow'} (-hold 10s gives it longer)` : 'Consul is slow';
      return `${what} not compared in time: ${tail.parts.passProblem ?? slow}`;
    };
    const isWhole = await this.#within(waitMs, whyLate, (signal) =>
      isPaused ? comparison.finish(waitMs, signal) : comparison.prepare(gateways, signal).then(() => true),
    );
    if (tail instanceof CatalogReplication) {
      const { rule, term, serviceIndexes } = tail;
      const { checkpoint } = comparison;
      this.#closing = undefined;
      this.#pausedCatalog =
        isWhole || checkpoint === undefined ? undefined : { rule, term, serviceIndexes, checkpoint };
    }
    return { entries: tail.size.items, changed: changes() - before, isWhole };
  }

  /** As `TailControl.closeCatalog`. */
  async closeCatalog(): Promise<number> {
    await this.#changing;
    if (this.#closing === undefined) throw new Error('the gateway that replicates from Consul has changed');
    return this.#closing;
  }

  /** The copier begins the closing pass by itself, because the coordinator of the step may have died. */
  #beginClosing(): void {
    const { gateway, phases, signal: stopped } = this.#deps;
    const paused = this.#pausedCatalog;
    if (paused === undefined || phases.catalog?.phase !== 'cutover' || stopped.aborted) return;
    this.#pausedCatalog = undefined;
    const whyLate = (): string => this.agreement.problem ?? 'Consul is slow';
    this.#closing = this.#within(closingMsMax, whyLate, (signal) =>
      closingPass(this.#deps, this.#follower, paused, signal),
    );
    this.#closing.then(
      (entries) =>
        gateway.log.info({ entries }, 'direct changes of the catalog during its cutover were copied'),
      (error: unknown) =>
        gateway.log.warn(
          { why: errorText(error) },
          'direct changes of the catalog during its cutover may be missing',
        ),
    );
  }

  /** Rejects when the time is over, also if a request of the work still hangs. */
  async #within<T>(
    waitMs: number,
    whyLate: () => string,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const over = new AbortController();
    const signal = AbortSignal.any([over.signal, this.#stop.signal]);
    setMaxListeners(0, signal);
    const cancel = this.#deps.gateway.clock.after(Math.max(0, waitMs), () => over.abort());
    try {
      const result = work(signal);
      await orAborted(
        Promise.allSettled([result]).then(() => undefined),
        signal,
      );
      if (signal.aborted)
        throw new Error(over.signal.aborted ? whyLate() : 'this gateway no longer replicates from Consul');
      return await result;
    } finally {
      cancel();
      over.abort();
    }
  }

  async #tableIndex(table: TableName): Promise<number> {
    const { stepReader, gateway } = this.#deps;
    if (table !== 'keys') return provenIndex(await stepReader.indexOf(table, {}), 'the catalog');
    // The token of a trial may only read its prefix. If `migration.source` is a gateway, a missing key keeps the index of its
    // first response, so the name changes.
    const prefixes = this.tails.flatMap(({ rule }) => (rule.of === 'kv' ? [rule.prefix] : []));
    for (const prefix of new Set([...prefixes.filter((each) => stepReader.canWait(each)), ''])) {
      const read = await stepReader.get(
        `${prefix}${gatewayKey.absent}-${Math.round(gateway.clock.monoMs())}`,
      );
      if (read.kind === 'read') return provenIndex(read.meta, 'the keys');
    }
    throw new Error('Consul refuses the token of this gateway: does it have permission to read the keys?');
  }

  #onCommit(touched: ReadonlySet<string>): void {
    if (touched.has(topic.zones)) {
      this.#zones = new Zones(readGrants(this.#deps.gateway.view));
      this.#onChange();
    }
    for (const { tail } of this.#tails.values()) tail.committed(touched);
  }

  #onChange(): void {
    this.agreement.learnTimeline();
    // One change after the other, so that the old tail of a rule has stopped before its new one starts.
    if (this.agreement.isKnown) this.#changing = this.#changing.then(() => this.#reconcile());
  }

  async #reconcile(): Promise<void> {
    const { phases, signal } = this.#deps;
    const wanted = (): readonly PhaseRule[] =>
      signal.aborted ? [] : phases.rules.filter(({ phase }) => copyingOf(phase) === 'from-source');
    const ended = new Map<string, RuleTail>();
    for (const [name, { tail, basis, comparison }] of this.#tails) {
      const rule = wanted().find(({ of, prefix }) => nameOf(of, prefix) === name);
      if (rule !== undefined && basis === this.#basisOf(rule)) continue;
      comparison?.close();
      await tail.stop();
      ended.set(name, tail);
      if (tail instanceof KeyReplication && !signal.aborted)
        await tail.cursor.dropLeaves().catch(() => undefined);
    }
    for (const name of ended.keys()) this.#tails.delete(name);
    this.#tellOfRulesBelow();
    this.#beginClosing();
    for (const rule of wanted()) {
      const name = nameOf(rule.of, rule.prefix);
      if (this.#tails.has(name)) continue;
      const [basis, counts] = [this.#basisOf(rule), ended.get(name)?.counts];
      const tail =
        rule.of === 'kv'
          ? new KeyReplication(rule, this.#deps, this.#follower, basis, counts)
          : new CatalogReplication(rule, this.#deps, this.#follower, { term: this.#catalogTerm, counts });
      this.#tails.set(name, { tail, basis });
      tail.start();
    }
  }

  #tellOfRulesBelow(): void {
    const before = this.#prefixes;
    const now = new Set(this.#deps.phases.rules.flatMap(({ of, prefix }) => (of === 'kv' ? [prefix] : [])));
    this.#prefixes = now;
    for (const prefix of [...before, ...now].filter((each) => before.has(each) !== now.has(each))) {
      for (const tail of this.tails)
        if (tail instanceof KeyReplication && prefix.startsWith(tail.rule.prefix)) tail.rulesChanged(prefix);
    }
  }

  get #catalogTerm(): number {
    return this.#zones.lentTerm(Kind.node, '') ?? 0;
  }

  /** All that the versions of a rule's copies depend on. A step between the phases before a cutover changes none of it. */
  #basisOf({ of, prefix, term }: PhaseRule): string {
    const { phases } = this.#deps;
    const zoned = this.#zones.under(prefix).map(({ value }) => value.prefix);
    // A rehearsal leaves an empty zone behind, for which all other keys need not be read again.
    const isOwn = (zone: string): boolean =>
      zone !== rehearsalPrefix && phases.ofKey(zone)?.prefix === prefix;
    const own = [prefix, ...zoned.filter(isOwn)];
    const terms = of === 'kv' ? own.map((each) => this.#zones.lentTerm(Kind.kv, each)) : [this.#catalogTerm];
    return JSON.stringify([this.agreement.facts.id, this.agreement.timeline, term, terms]);
  }
}

function nameOf(of: MigrationKind, prefix: string): string {
  return `${of} ${prefix}`;
}
