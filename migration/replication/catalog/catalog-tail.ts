// Replication of the catalog from Consul, under the rules R1 to R4 of ../tail.ts.
//
// Promise: the gateways converge on Consul's nodes, services, checks and prepared queries. The gateways' own nodes are left
// alone.
//
// Mechanism: each round reads both catalogs (both-catalogs.ts), makes a plan (../rules/catalog-plan.ts), commits its records
// (catalog-records.ts), and waits for the next change.
//
// Invariant: an entry is deleted only if two readings lack it, and the token may read it (hidden-entries.ts).

import { scheduler } from '../../../src/runtime/scheduler.ts';
import { ownNodes } from '../../consul/rules/gateway-nodes.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import type { ReadOptions } from '../../consul/read/consul-reader.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';
import { isNodeNameMirrored } from '../../consul/rules/key-rules.ts';
import { plural } from '../../../compat/cli/terminal/format.ts';
import { tripsBreaker } from '../rules/breaker.ts';
import { compareCatalog, hidesSilently } from '../rules/catalog-decision.ts';
import type { Stored } from '../rules/stored.ts';
import { Committer, Outdated } from '../committer.ts';
import type { TailDeps } from '../deps.ts';
import { describe, isUnreachable, orAborted, retryMsAfter, wasInterrupted } from '../errors.ts';
import { noCounts, type TailCounts } from '../keys/kv-cursor.ts';
import type { BreakerQuestion } from '../keys/leaf-state.ts';
import { untilOthersCaughtUp } from '../replication-backlog.ts';
import { byKindInSteps, storedCatalog, readCatalog, type CatalogReading } from './both-catalogs.ts';
import { hiddenEntries } from './hidden-entries.ts';
import { Instances } from './instances.ts';
import { PreparedQueryCopy } from './prepared-query-copy.ts';
import { catalogRecords, type CatalogRecords } from './catalog-records.ts';
import {
  byKind,
  catalogKinds,
  planOfOneReading,
  planOfTwoReadings,
  type ByKind,
  type CatalogPlan,
} from '../rules/catalog-plan.ts';
import { Task } from '../../../src/kernel/task.ts';
import { until } from '../../../src/kernel/clock.ts';

const namedMax = 5;
const oddNameText = 'the name does not fit in a URL';

const filteredText =
  'Consul hides some nodes, services or checks from the migration token, so the gateways lack them: give it read on all ' +
  'nodes and services';

/**
 * Replicates the catalog from Consul. Four blocking queries detect all changes, whatever the number of services: for the nodes,
 * all checks, the names of services, and prepared queries. The most frequent change, the status of a check, arrives in the
 * response itself. Consul has no list of all instances, so the services that have changed are read one by one.
 */
export class CatalogTail {
  readonly rule: PhaseRule;
  readonly counts: TailCounts = noCounts();
  /** Entries that Consul has. */
  items = 0;
  problem: string | undefined;
  question: BreakerQuestion | undefined;
  /** Everything was compared at least once in this timeline. */
  compared = false;
  /** When the last reading that was compared began. -1: there was none. */
  comparedAtMs = -1;
  verifiedThroughIndex = 0;
  /** Since when a known change at Consul has been waiting to be stored. */
  pendingSinceMs: number | undefined;
  /** Entries that two readings lacked, without a proof that they are gone. */
  withheld = 0;
  /** Consul said that it left entries out of the last reading. They may never have been copied. */
  #isFiltered = false;
  /** The entries of the last reading that cannot be copied, each with the reason. */
  #uncopied: readonly string[] = [];
  readonly #deps: TailDeps;
  readonly #commits: Committer;
  readonly #instances: Instances;
  readonly #queries: PreparedQueryCopy;
  readonly #stop = new AbortController();
  /** The indexes for the next blocking queries. */
  readonly #indexes: Record<CatalogKind, number> = { node: 0, service: 0, check: 0 };
  readonly #task: Task;
  #running: Promise<void> | undefined;
  /** How many deletes an operator allowed, and the entries whose deletion an operator forbade. */
  #allowed = 0;
  #denied: ReadonlySet<string> = new Set();

  constructor(rule: PhaseRule, deps: TailDeps) {
    this.rule = rule;
    this.#deps = deps;
    this.#task = new Task(deps.gateway.clock, {
      round: (_, woken) => this.#round(woken),
      retryMs: (failures) => retryMsAfter(failures, deps.gateway),
    });
    this.#instances = new Instances(deps.reader);
    this.#queries = new PreparedQueryCopy(deps);
    this.#commits = new Committer({
      propose: (command) => deps.gateway.propose(command),
      sourceId: () => deps.source().id,
      timeline: deps.timeline,
      cursors: () => ({}),
      recordsMax: deps.limits.batchRecordsMax,
      bytesMax: deps.limits.batchBytesMax,
      ready: () => untilOthersCaughtUp(deps.gateway, deps.throttles, this.#stop.signal),
    });
  }

  start(): void {
    this.#running = this.#task.runUntil(this.#stop.signal);
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
    await this.#commits.idle();
  }

  /** Why the copy may differ from Consul although Consul responds. Undefined: it does not. */
  get uncertainty(): string | undefined {
    const uncopied = this.#uncopied;
    if (uncopied.length > 0) {
      const more = uncopied.length > namedMax ? `; and ${uncopied.length - namedMax} more` : '';
      return (
        `${plural(uncopied.length, 'entry', 'entries')} of the catalog cannot be copied: ` +
        `${uncopied.slice(0, namedMax).join('; ')}${more}. Rename or deregister them at Consul. Everything else is copied`
      );
    }
    if (this.withheld === 0) return this.#isFiltered ? filteredText : this.#queries.uncertainty;
    return (
      `${plural(this.withheld, 'entry', 'entries')} of the catalog are no longer in Consul's responses, and not ` +
      "known to be gone: the gateways' token may not read them there (it needs read on all nodes and services)"
    );
  }

  /** Compares everything anew, because a new timeline began. */
  rebase(): void {
    this.compared = false;
    this.comparedAtMs = -1;
    this.verifiedThroughIndex = 0;
    this.#instances.forget();
    this.#task.wake();
  }

  /** An operator allows or forbids the deletes that are held back. False: there are none. */
  answerBreaker(allow: boolean): boolean {
    if (this.question === undefined) return false;
    if (allow) this.#allowed = this.question.deletes;
    else this.#denied = new Set(this.question.keys);
    this.question = undefined;
    this.#task.wake();
    return true;
  }

  /** Resolves once a reading that began after this call was compared. Unless writes are paused, it asks for every service. */
  async compareNow(waitMs: number, isPaused: boolean): Promise<{ entries: number; changed: number }> {
    const { gateway } = this.#deps;
    const startMs = gateway.clock.monoMs();
    const before = this.counts.copied + this.counts.deleted;
    if (!isPaused) this.#instances.forget();
    this.#task.wake();
    await until(gateway.clock, () => this.comparedAtMs >= startMs || this.#stop.signal.aborted, waitMs);
    if (this.comparedAtMs < startMs) {
      const slow = isPaused ? 'it is large, or Consul is slow (-hold 10s gives it longer)' : 'Consul is slow';
      throw new Error(`the catalog was not compared in time: ${this.problem ?? slow}`);
    }
    return { entries: this.items, changed: this.counts.copied + this.counts.deleted - before };
  }

  /** Compares the catalog, and waits for its next change. */
  async #round(woken: AbortSignal): Promise<number> {
    const { gateway, limits, throttles } = this.#deps;
    await orAborted(this.#deps.paused(), this.#stop.signal);
    if (this.question !== undefined) {
      throttles.note('mass delete held back in the catalog', 2 * limits.coldPollMs);
      return limits.coldPollMs;
    }
    let isCompared = false;
    try {
      const startMs = gateway.clock.monoMs();
      await this.#compare(woken);
      isCompared = true;
      this.problem = undefined;
      const costMs = gateway.clock.monoMs() - startMs;
      await gateway.clock.sleep(Math.max(limits.catalogMinMs, Math.min(4 * costMs, 2000)), woken);
      if (!woken.aborted) await this.#change(woken);
      return 0;
    } catch (error) {
      const isWakeUp = woken.aborted && (error === woken.reason || wasInterrupted(error));
      if (isWakeUp || error instanceof Outdated || this.#stop.signal.aborted) return 0;
      if (isUnreachable(error)) this.#deps.recheckSource();
      this.problem = describe(error);
      // A proxy may cut every blocking query. That must not slow down the comparisons.
      if (isCompared) return retryMsAfter(0, gateway);
      throw error;
    }
  }

  /** Resolves when the catalog changed, or after the time of a blocking query. */
  async #change(signal: AbortSignal): Promise<void> {
    const { reader, limits } = this.#deps;
    const enough = new AbortController();
    const from = (index: number): ReadOptions => ({
      waiting: { index, waitMs: limits.waitMs },
      signal: AbortSignal.any([signal, enough.signal]),
    });
    const waits = [
      reader.nodes(from(this.#indexes.node)),
      reader.serviceNames(from(this.#indexes.service)),
      reader.checks(from(this.#indexes.check)),
      reader.preparedQueries(from(this.#queries.index)),
    ];
    try {
      await Promise.race(waits);
    } finally {
      enough.abort();
      await Promise.allSettled(waits);
    }
  }

  /** Reads the catalog, twice where entries are missing or contradict what is stored, and commits what differs. */
  async #compare(signal: AbortSignal): Promise<void> {
    const { gateway, phases, reader, source } = this.#deps;
    const timeline = this.#deps.timeline();
    const term = this.#deps.catalogTerm();
    const gatewayNodes = ownNodes(gateway);
    const isCopied = (node: string): boolean =>
      !gatewayNodes.has(node.toLowerCase()) && isNodeNameMirrored(node);
    // The replica is read before Consul, so that all of its entries are older than Consul's response and can be judged by it.
    const stored = await storedCatalog(gateway.view, term, isCopied, signal);
    const startMs = gateway.clock.monoMs();
    const first = await readCatalog(reader, this.#instances, isCopied, signal);
    const uncopied = [
      ...first.oddNodes.map(
        (name) =>
          `node ${JSON.stringify(name)} with all its services and checks (${oddNameText}, or has a slash)`,
      ),
      ...this.#instances.unreadable.map((name) => `service ${JSON.stringify(name)} (${oddNameText})`),
    ];
    this.#isFiltered = catalogKinds.some((kind) => first[kind].meta.filtered);
    for (const kind of catalogKinds) this.#indexes[kind] = first[kind].meta.index ?? 0;
    const differences = await byKindInSteps((kind) =>
      compareCatalog(timeline, term, stored[kind], first[kind].entries),
    );
    let readings: ByKind<CatalogReading> = first;
    let plan = planOfOneReading(differences);
    if (plan === undefined) {
      const missing = byKind((kind) => differences[kind].absent);
      const findHidden = async (): Promise<ByKind<ReadonlySet<string>>> =>
        hidesSilently(source())
          ? hiddenEntries(reader, gateway.view, missing, signal)
          : byKind(() => new Set<string>());
      // A contradiction counts only if Consul says it twice.
      if (differences.service.suspects.length > 0) this.#instances.forget();
      // Permissions are checked before and after the second reading, to show that the token had them during that reading.
      const before = await findHidden();
      const second = await readCatalog(reader, this.#instances, isCopied, signal);
      const after = await findHidden();
      readings = second;
      const seen = byKind((kind) => ({
        items: second[kind].entries,
        index: first[kind].index === null ? null : second[kind].index,
        hidden: new Set([...before[kind], ...after[kind]]),
      }));
      const agreed = await scheduler.run(
        'replicating the catalog',
        planOfTwoReadings(timeline, term, stored, differences, seen),
      );
      if (agreed.kind === 'fork') {
        await this.#deps.fork(timeline, agreed.evidence);
        throw new Outdated('forked');
      }
      plan = agreed.plan;
    }
    const mayGoOn = (): boolean => {
      if (timeline !== this.#deps.timeline() || phases.catalog?.step !== this.rule.step)
        throw new Outdated('over');
      return this.#deps.paused() === undefined;
    };
    if (!mayGoOn()) return;
    this.withheld = sumOf((kind) => {
      const deleted = new Set(plan[kind].deletes.map(({ key }) => key));
      const missingFirst = new Set(differences[kind].absent);
      return plan[kind].difference.absent.filter((key) => missingFirst.has(key) && !deleted.has(key)).length;
    });
    const allowed = this.#weighed(plan, stored);
    if (allowed === undefined) return;
    const records = await scheduler.run(
      'replicating the catalog',
      catalogRecords(allowed, readings, stored, gatewayNodes, (kind, key, why) =>
        uncopied.push(`${kind} ${JSON.stringify(key)} (${why})`),
      ),
    );
    const known = new Set(this.#uncopied);
    for (const entry of uncopied.filter((each) => !known.has(each)))
      gateway.log.warn({ entry }, 'an entry of the catalog cannot be copied');
    this.#uncopied = uncopied;
    if (!mayGoOn()) return;
    await this.#commit(timeline, records);
    this.#allowed = 0;
    await this.#commit(timeline, await this.#queries.compare(timeline, term, signal));
    this.items = sumOf((kind) => readings[kind].entries.length) + this.#queries.items;
    this.compared = true;
    this.comparedAtMs = startMs;
    const indexes = catalogKinds.map((kind) => first[kind].meta.index ?? 0);
    this.verifiedThroughIndex = Math.max(this.verifiedThroughIndex, ...indexes);
  }

  async #commit(timeline: number, { records, copied }: CatalogRecords): Promise<void> {
    const { gateway } = this.#deps;
    if (records.length > 0) {
      this.pendingSinceMs ??= gateway.clock.monoMs();
      await this.#commits.add({
        timeline,
        records,
        count: (part, undo) => {
          for (const record of part) {
            if (record.value === null) this.counts.deleted += undo ? -1 : 1;
            else if (copied.has(record)) this.counts.copied += undo ? -1 : 1;
          }
        },
        complete: () => () => undefined,
      });
      this.#deps.noteLag(gateway.clock.monoMs() - this.pendingSinceMs);
    }
    this.pendingSinceMs = undefined;
  }

  /** The plan without deletes that an operator forbade. Undefined: the breaker waits for an operator. */
  #weighed(plan: ByKind<CatalogPlan>, stored: ByKind<readonly Stored[]>): ByKind<CatalogPlan> | undefined {
    const allowed = byKind((kind) => ({
      ...plan[kind],
      deletes: plan[kind].deletes.filter(({ key }) => !this.#denied.has(`${kind} ${key}`)),
    }));
    const names = catalogKinds.flatMap((kind) => allowed[kind].deletes.map(({ key }) => `${kind} ${key}`));
    const live = sumOf((kind) => stored[kind].filter(({ deleted }) => !deleted).length);
    if (names.length <= this.#allowed || !tripsBreaker(names.length, live)) return allowed;
    const { gateway, evidence } = this.#deps;
    this.question = {
      where: 'the catalog',
      deletes: names.length,
      live,
      sinceMs: gateway.clock.fleetMs(),
      examples: names.slice(0, 5),
      keys: names,
    };
    const text = `${names.length} of ${live} entries of the catalog are gone at Consul`;
    gateway.log.warn({ deletes: names.length, live }, `mass delete held back: ${text}`);
    evidence.mark('mass-delete', text);
    return undefined;
  }
}

function sumOf(of: (kind: CatalogKind) => number): number {
  return catalogKinds.reduce((sum, kind) => sum + of(kind), 0);
}
