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
import type { ReplicationDeps } from './deps.ts';
import { orAborted } from './errors.ts';
import { PartFollower } from './follow/part-follower.ts';
import { provenIndex, type TableName } from './follow/part.ts';
import { KeyReplication } from './keys/key-replication.ts';
import type { ReplicationReader } from './reader/replication-reader.ts';
import type { RuleReplication } from './rule-replication.ts';
import { SourceAgreement } from './source-agreement.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { closingMsMax } from '../calls/table.ts';
import { ReadSlots } from './read-slots.ts';

export interface ReplicationRunOptions extends Pick<
  ReplicationDeps,
  'limits' | 'throttles' | 'noteLag' | 'isOpen' | 'isBypassed' | 'applying'
> {
  readonly context: ConsulContext;
  /** The requests of the reader must end when the signal aborts. */
  readonly openReader: (signal: AbortSignal, priority: 'step' | 'replication') => ReplicationReader;
  /** Resolves when an operator lets replication go on. Undefined: it is not paused. */
  readonly paused: () => Promise<void> | undefined;
}

interface Running {
  readonly replication: RuleReplication;
  /** What `#basisOf` said when the replication began. */
  readonly basis: string;
  comparison?: Comparison;
}

/** All replication from Consul, for as long as this gateway is the copier. */
export class ReplicationRun {
  readonly agreement: SourceAgreement;
  readonly #stop = new AbortController();
  readonly #deps: ReplicationDeps;
  readonly #follower: PartFollower;
  readonly #replications = new Map<string, Running>();
  readonly #ended: (() => void)[] = [];
  #zones: Zones;
  #prefixes: ReadonlySet<string> = new Set();
  /** Set if the last write pause of the catalog had no whole pass. */
  #pausedCatalog: PausedCatalog | undefined;
  #closing: Promise<number> | undefined;
  #running: Promise<void> = Promise.resolve();
  #changing: Promise<void> = Promise.resolve();

  constructor({ context, openReader, paused, ...shared }: ReplicationRunOptions) {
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

  get replications(): readonly RuleReplication[] {
    return [...this.#replications.values()].map(({ replication }) => replication);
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

  replication(of: MigrationKind, prefix: string): RuleReplication | undefined {
    return this.#replications.get(nameOf(of, prefix))?.replication;
  }

  /** As `ReplicationControl.compareNow`. */
  async compare(of: MigrationKind, prefix: string, options: CompareOptions): Promise<Compared> {
    const { gateway, phases } = this.#deps;
    const endMs = gateway.clock.monoMs() + options.waitMs;
    // A comparison that finds a restored Consul goes on with the replication of the next timeline.
    for (;;) {
      const rule = of === 'kv' ? phases.ofKey(prefix) : phases.catalog;
      if (rule === undefined || copyingOf(rule.phase) !== 'from-source')
        throw new Error(`nothing under ${JSON.stringify(prefix)} is replicated from Consul`);
      const current = (): Running | undefined => {
        const running = this.#replications.get(nameOf(of, rule.prefix));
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
    const { replication } = running;
    const changes = (): number => replication.counts.copied + replication.counts.deleted;
    const before = changes();
    if (!isPaused) running.comparison?.close();
    const comparison = (isPaused && running.comparison) || new Comparison(this.#deps, replication);
    running.comparison = comparison;
    const whyLate = (): string => {
      const what = replication.rule.of === 'kv' ? 'the keys were' : 'the catalog was';
      const whole =
        comparison.whyWhole === undefined
          ? ''
          : `everything had to be compared, because ${comparison.whyWhole}`;
      const slow = (isPaused && whole) || 'Consul is slow';
      return `${what} not compared in time: ${replication.parts.passProblem ?? slow}`;
    };
    const isWhole = await this.#within(waitMs, whyLate, (signal) =>
      isPaused ? comparison.finish(waitMs, signal) : comparison.prepare(gateways, signal).then(() => true),
    );
    if (replication instanceof CatalogReplication) {
      const { rule, term, serviceIndexes } = replication;
      const { checkpoint } = comparison;
      this.#closing = undefined;
      this.#pausedCatalog =
        isWhole || checkpoint === undefined ? undefined : { rule, term, serviceIndexes, checkpoint };
    }
    return { entries: replication.size.items, changed: changes() - before, isWhole };
  }

  /** As `ReplicationControl.closeCatalog`. */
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
    const prefixes = this.replications.flatMap(({ rule }) => (rule.of === 'kv' ? [rule.prefix] : []));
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
    for (const { replication } of this.#replications.values()) replication.committed(touched);
  }

  #onChange(): void {
    this.agreement.learnTimeline();
    // One change after the other, so that the old replication of a rule has stopped before its new one starts.
    if (this.agreement.isKnown) this.#changing = this.#changing.then(() => this.#reconcile());
  }

  async #reconcile(): Promise<void> {
    const { phases, signal } = this.#deps;
    const wanted = (): readonly PhaseRule[] =>
      signal.aborted ? [] : phases.rules.filter(({ phase }) => copyingOf(phase) === 'from-source');
    const ended = new Map<string, RuleReplication>();
    for (const [name, { replication, basis, comparison }] of this.#replications) {
      const rule = wanted().find(({ of, prefix }) => nameOf(of, prefix) === name);
      if (rule !== undefined && basis === this.#basisOf(rule)) continue;
      comparison?.close();
      await replication.stop();
      ended.set(name, replication);
      if (replication instanceof KeyReplication && !signal.aborted)
        await replication.cursor.dropLeaves().catch(() => undefined);
    }
    for (const name of ended.keys()) this.#replications.delete(name);
    this.#tellOfRulesBelow();
    this.#beginClosing();
    for (const rule of wanted()) {
      const name = nameOf(rule.of, rule.prefix);
      if (this.#replications.has(name)) continue;
      const [basis, counts] = [this.#basisOf(rule), ended.get(name)?.counts];
      const replication =
        rule.of === 'kv'
          ? new KeyReplication(rule, this.#deps, this.#follower, basis, counts)
          : new CatalogReplication(rule, this.#deps, this.#follower, { term: this.#catalogTerm, counts });
      this.#replications.set(name, { replication, basis });
      replication.start();
    }
  }

  #tellOfRulesBelow(): void {
    const before = this.#prefixes;
    const now = new Set(this.#deps.phases.rules.flatMap(({ of, prefix }) => (of === 'kv' ? [prefix] : [])));
    this.#prefixes = now;
    for (const prefix of [...before, ...now].filter((each) => before.has(each) !== now.has(each))) {
      for (const replication of this.replications)
        if (replication instanceof KeyReplication && prefix.startsWith(replication.rule.prefix))
          replication.rulesChanged(prefix);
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
