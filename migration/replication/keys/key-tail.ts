// Replication of keys from Consul, under the rules R1 to R4 of ../tail.ts.
//
// Promise: every change below a rule's prefix is found, with a bounded number of connections and responses of bounded size.
//
// Mechanism: leaf-loop.ts lists each leaf, and compare-leaf.ts turns the response into records. discovery.ts finds keys that no
// leaf covers. compare-now.ts compares all leaves for a step.
//
// Invariant: the stored cursor is never ahead of the stored records, so a restart skips no change.

import { setMaxListeners } from 'node:events';
import { sortedUnique } from '../../../src/kernel/utf8-order.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import { mirrorState, type MirrorRecord } from '../../../src/state/migration/mirror.ts';
import { gatewayKey, isGatewayKey } from '../../consul/rules/gateway-keys.ts';
import { splitLeaves, type Leaf } from '../../consul/rules/leaves.ts';
import { countUncopied, type UncopiedKeys } from '../../consul/rules/uncopied-keys.ts';
import { Committer, Outdated } from '../committer.ts';
import type { TailDeps } from '../deps.ts';
import { describe, orAborted, retryMsAfter } from '../errors.ts';
import { untilOthersCaughtUp } from '../replication-backlog.ts';
import { recordsOf, type LeafDifference } from './compare-leaf.ts';
import { Comparer } from './compare-now.ts';
import { DeleteBreaker } from './delete-breaker.ts';
import { Discovery, type DiscoveryHost } from './discovery.ts';
import { decodeKvCursor, encodeKvCursor, noCounts, type TailCounts } from './kv-cursor.ts';
import { runLeaf, type LeafHost } from './leaf-loop.ts';
import { LeafPlanner } from './leaf-planner.ts';
import type { LeafState } from './leaf-state.ts';
import { LeafTable } from './leaf-table.ts';
import { uncertaintyOf } from './uncertainty.ts';

/** A leaf that changed this recently is compared more often. Guess. */
const busyMs = 5000;

/** With up to so many leaves, a step keeps the lists of those that clients write in. Each takes a few megabytes. */
const keptListsMax = 128;

/** The part of the event loop's time that comparing leaves may take. Guess. */
const comparingShare = 0.4;

/** What it costs to list a name, in milliseconds, and the part of the time that listing names may take. Guesses. */
const listMsPerName = 0.0015;
const listingShare = 0.1;

/** How often the cursor is committed if there are no records. A missed commit only makes the next copier list a leaf again. */
const cursorEveryMs = 10_000;

/**
 * A cursor with more leaves than this is committed only with every few batches, because it would be larger than their records.
 * After a crash, the leaves of the last batches are listed again, and their records are missing from the counts.
 */
const leavesPerBatch = 128;

/**
 * Replicates the keys of one rule from Consul. The keys are split into *leaves*, each small enough for one response. The leaves
 * that change most have a blocking query, and the others are polled.
 */
export class KeyTail implements LeafHost, DiscoveryHost {
  readonly rule: PhaseRule;
  readonly deps: TailDeps;
  readonly counts: TailCounts;
  readonly table: LeafTable;
  readonly planner: LeafPlanner;
  readonly breaker: DeleteBreaker;
  readonly #commits: Committer;
  readonly #stop = new AbortController();
  readonly #running = new Set<Promise<void>>();
  readonly #loops = new Map<LeafState, Promise<void>>();
  readonly #discovery: Discovery;
  readonly #comparer: Comparer;
  splits = 0;
  #verifyProblem: string | undefined;
  /** The number of names when they were last listed. Undefined: they were not yet. */
  namesTotal: number | undefined;
  /** All changes up to this index of Consul are here. */
  verifiedThroughIndex = 0;
  problem: string | undefined;
  paceMs: number;
  coldMs: number;
  /** An index of Consul, and when it was asked for. It is verified once every leaf was compared after that. */
  #toVerify: { readonly index: number; readonly atMs: number } | undefined;
  #cursorAtMs = 0;
  /** Batches since the last one that had the cursor. */
  #batches = 0;
  #latencyMs = 0;
  #toldUncertainty: string | undefined;
  #assignedAtMs = Number.NEGATIVE_INFINITY;

  constructor(rule: PhaseRule, deps: TailDeps) {
    this.rule = rule;
    this.deps = deps;
    setMaxListeners(0, this.#stop.signal);
    this.paceMs = deps.limits.hotMinMs;
    this.coldMs = deps.limits.coldPollMs;
    this.table = new LeafTable(rule.prefix, (prefix) => deps.phases.under(prefix).length > 1);
    this.planner = new LeafPlanner(deps, (key) => this.owns(key), this.signal);
    this.breaker = new DeleteBreaker(() => this.table.all, deps.gateway.clock.monoMs);
    this.#discovery = new Discovery(this);
    this.#comparer = new Comparer(this, this.#discovery);
    const cursor = this.#storedCursor();
    this.counts = cursor?.counts ?? noCounts();
    if (cursor !== undefined) this.table.restore(cursor.leaves);
    this.#commits = new Committer({
      propose: (command) => {
        if (command.kind === 'mirror-apply') deps.applying(command.records);
        return deps.gateway.propose(command);
      },
      sourceId: () => deps.source().id,
      timeline: deps.timeline,
      cursors: () => this.#cursors(),
      recordsMax: deps.limits.batchRecordsMax,
      bytesMax: deps.limits.batchBytesMax,
      ready: () => untilOthersCaughtUp(deps.gateway, deps.throttles, this.signal),
    });
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  get leaves(): readonly LeafState[] {
    return this.table.all;
  }

  start(): void {
    void this.#guard(this.#begin());
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    for await (const leaf of scheduler.paced(this.table.all)) leaf.interrupt();
    while (this.#running.size > 0) await Promise.all(this.#running);
    await this.#commits.idle();
  }

  /** To be called when a key is written here. */
  touched(key: string): void {
    if (!key.startsWith(this.rule.prefix)) return;
    const leaf = this.table.find(key);
    if (leaf !== undefined) {
      leaf.touchedAtMs = this.deps.gateway.clock.monoMs();
      leaf.cache?.touched(key, this.deps.requests.last);
    } else if (this.table.all.length > 0 && this.owns(key)) this.#discovery.stray(key);
  }

  /** Whether a key belongs to this rule: no rule with a longer prefix covers it, and it is not one of the gateways' own keys. */
  owns(key: string): boolean {
    if (isGatewayKey(key)) return false;
    const rule = this.deps.phases.ofKey(key);
    return rule !== undefined && rule.prefix === this.rule.prefix;
  }

  /** Compares everything anew, because a new timeline began. */
  rebase(): void {
    this.verifiedThroughIndex = 0;
    this.#toVerify = undefined;
    for (const leaf of this.table.all) {
      Object.assign(leaf, { index: 0, compared: false, comparedAtMs: -1, encoded: undefined });
      leaf.cache?.settled.clear();
      leaf.interrupt();
    }
    this.#discovery.now();
  }

  /** As `TailControl.compareNow`. */
  compareNow(
    prefix: string,
    waitMs: number,
    isPaused: boolean,
  ): Promise<{ entries: number; changed: number }> {
    return this.#comparer.compareNow(prefix, waitMs, isPaused);
  }

  async commit(leaf: LeafState, timeline: number, found: LeafDifference, index: number): Promise<void> {
    const { upserts, deletes, items, bytes, names, kept, skipped, locks } = found;
    const copied = new Map(
      upserts.filter(({ same }) => !same).map(({ entry, bytes: size }) => [entry.key, size]),
    );
    const records = await recordsOf(upserts, deletes);
    const isMoved = leaf.index !== index || leaf.names !== names || !leaf.compared;
    const sinceMs = this.deps.gateway.clock.monoMs() - this.#cursorAtMs;
    const next = { index, items, bytes, names, compared: true, encoded: undefined };
    const complete = (): (() => void) => {
      const { index: wasIndex, items: wasItems, bytes: wasBytes, names: wasNames, compared } = leaf;
      Object.assign(leaf, next);
      return () =>
        Object.assign(leaf, {
          index: wasIndex,
          items: wasItems,
          bytes: wasBytes,
          names: wasNames,
          compared,
          encoded: undefined,
        });
    };
    if (records.length > 0 || (isMoved && (sinceMs > cursorEveryMs || !leaf.compared))) {
      await this.#commits.add({
        timeline,
        records,
        complete,
        count: (part, undo) => this.#count(part, copied, undo ? -1 : 1),
      });
      this.#cursorAtMs = this.deps.gateway.clock.monoMs();
    } else {
      complete();
    }
    Object.assign(leaf, { kept, skipped, locks, allowed: 0 });
  }

  /** Replaces a leaf by smaller ones. `names`: its keys, where they are known. */
  async split(leaf: LeafState, names: readonly string[] | undefined): Promise<void> {
    if (leaf.isReplaced) return;
    const leaves =
      names === undefined ? await this.#replanned(leaf.prefix) : this.#pieces(leaf.prefix, names);
    const [only] = leaves;
    const isSame = leaves.length === 1 && only?.prefix === leaf.prefix && only.tree === leaf.tree;
    // One value may exceed what a list may have. A single key may be read up to a higher limit.
    const parts = isSame ? await this.planner.singles(leaf.prefix) : leaves;
    this.splits += 1;
    this.insert(parts, [leaf]);
  }

  /** Plans a leaf again after its response was too large. The cause may be keys of a rule with a longer prefix. */
  async #replanned(prefix: string): Promise<readonly Leaf[]> {
    const { hasRuleBelow } = this.table;
    return hasRuleBelow(prefix) ? this.planner.planAround(prefix, hasRuleBelow) : this.#planned(prefix);
  }

  #pieces(prefix: string, names: readonly string[]): readonly Leaf[] {
    const most = Math.min(this.planner.namesMax(), Math.max(1, Math.ceil(names.length / 2)));
    return [...splitLeaves(prefix, sortedUnique(names), () => most)];
  }

  insert(leaves: readonly Leaf[], insteadOf: readonly LeafState[] = []): void {
    const wasWhole = this.table.isWhole;
    // The new leaves cover the same keys as those that they replace.
    const compared = insteadOf.length > 0 && insteadOf.every((leaf) => leaf.compared);
    let items = insteadOf.reduce((sum, leaf) => sum + leaf.items, 0);
    for (const leaf of this.table.insert(leaves, insteadOf)) {
      Object.assign(leaf, { compared, items });
      items = 0;
      this.#follow(leaf, insteadOf);
    }
    // A rule without keys still polls one key, so that it can tell whether Consul responds.
    if (this.table.all.length === 0 && insteadOf.length > 0)
      this.insert([{ prefix: this.#absentKey, tree: false }]);
    this.assignHot();
    if (wasWhole) this.#discovery.now();
  }

  counted(names: number): void {
    this.namesTotal = names;
  }

  async #begin(): Promise<void> {
    if (this.table.all.length === 0) await this.#firstPlan();
    else {
      this.namesTotal = this.table.all.reduce((sum, leaf) => sum + leaf.items, 0);
      this.assignHot();
      for (const leaf of this.table.all) this.#follow(leaf, []);
    }
    if (this.signal.aborted) return;
    this.problem = undefined;
    void this.#guard(this.#discovery.run());
  }

  async #firstPlan(): Promise<void> {
    for (let tries = 0; !this.signal.aborted; tries += 1) {
      try {
        await orAborted(this.deps.paused(), this.signal);
        const leaves = await this.#planned(this.rule.prefix);
        this.insert(leaves.length === 0 ? [{ prefix: this.rule.prefix, tree: true }] : leaves);
        return;
      } catch (error) {
        if (this.signal.aborted) return;
        this.problem = describe(error);
        await this.deps.gateway.clock.sleep(retryMsAfter(tries, this.deps.gateway), this.signal);
      }
    }
  }

  async #planned(prefix: string): Promise<readonly Leaf[]> {
    const { leaves, total } = await this.planner.plan(prefix);
    if (prefix === this.rule.prefix) this.namesTotal = total;
    return leaves;
  }

  get slowMs(): number {
    return this.#latencyMs > this.deps.limits.sourceLatencyMsMax ? this.#latencyMs : 0;
  }

  answered(tookMs: number): void {
    this.#latencyMs = this.#latencyMs * 0.7 + tookMs * 0.3;
    if (this.slowMs > 0) this.deps.throttles.note('Consul responds slowly', 5000);
  }

  isBusy(leaf: LeafState): boolean {
    return this.deps.gateway.clock.monoMs() - leaf.changedAtMs < busyMs;
  }

  isComparing(leaf: LeafState): boolean {
    return this.#comparer.isComparing(leaf);
  }

  keepsList(leaf: LeafState): boolean {
    const isWritten = this.deps.gateway.clock.monoMs() - leaf.touchedAtMs < busyMs;
    return this.isBusy(leaf) || (isWritten && this.isComparing(leaf) && this.leaves.length <= keptListsMax);
  }

  /** Why the copy may differ from Consul although Consul responds. Undefined: it does not. */
  get uncertainty(): string | undefined {
    return uncertaintyOf(this.table.all);
  }

  get uncopied(): UncopiedKeys {
    // Discovery rests while one leaf covers everything, so its last list may be old.
    const nameless = this.table.isWhole ? [] : this.#discovery.nameless;
    return countUncopied([
      ...this.table.all.flatMap((leaf) => leaf.skipped),
      ...nameless.map((key) => ({ key, why: 'not-utf8' }) as const),
    ]);
  }

  /** Is called regularly. It sets the pace, chooses the leaves that get blocking queries, and advances `verifiedThroughIndex`. */
  async tick(): Promise<void> {
    this.#tellUncertainty();
    this.assignHot();
    this.#discovery.dropForeign();
    this.#discovery.join();
    this.#setPace();
    try {
      await this.#verify();
      this.#verifyProblem = undefined;
    } catch (error) {
      if (!this.signal.aborted) this.#verifyProblem = describe(error);
    }
  }

  /** Why something is not read from Consul at the moment. Undefined: everything is. */
  get trouble(): string | undefined {
    const troubled = this.table.all.find((leaf) => leaf.problem !== undefined);
    return this.problem ?? troubled?.problem ?? this.#discovery.problem ?? this.#verifyProblem;
  }

  #setPace(): void {
    const { limits } = this.deps;
    const leaves = this.table.all;
    // Leaves that change constantly share a fixed part of the event loop's time, so that the rest is left for clients.
    const busy = leaves.filter((leaf) => this.isBusy(leaf));
    const costMs = busy.reduce((sum, leaf) => sum + leaf.costMs, 0);
    const bytes = busy.reduce((sum, leaf) => sum + leaf.answerBytes, 0);
    const sharedMs = Math.max(costMs / comparingShare, (1000 * bytes) / limits.bytesPerSecondMax);
    this.paceMs = Math.max(this.slowMs, limits.hotMinMs, Math.min(limits.coldPollMs, sharedMs));
    const cold = leaves.reduce((sum, leaf) => sum + (leaf.hot ? 0 : leaf.items), 0);
    const listingMs = (cold * listMsPerName) / listingShare;
    this.coldMs = Math.max(limits.coldPollMs, Math.min(limits.waitMs, listingMs));
  }

  async #verify(): Promise<void> {
    const { gateway, reader } = this.deps;
    if (this.#toVerify === undefined) {
      const atMs = gateway.clock.monoMs();
      const read = await reader.get(this.#absentKey, { signal: this.signal });
      if (read.kind === 'read' && read.meta.index !== null) this.#toVerify = { index: read.meta.index, atMs };
      return;
    }
    const { index, atMs } = this.#toVerify;
    const leaves = this.table.all;
    const areNamesKnown = this.table.isWhole || this.#discovery.askedAtMs >= atMs;
    if (leaves.length === 0 || !areNamesKnown || leaves.some((leaf) => leaf.comparedAtMs < atMs)) return;
    this.verifiedThroughIndex = index;
    this.#toVerify = undefined;
  }

  #tellUncertainty(): void {
    const { uncertainty } = this;
    if ((uncertainty === undefined) === (this.#toldUncertainty === undefined)) return;
    this.#toldUncertainty = uncertainty;
    const { gateway, evidence } = this.deps;
    const { prefix } = this.rule;
    if (uncertainty === undefined) gateway.log.info({ prefix }, 'Consul shows everything again');
    else gateway.log.warn({ prefix }, uncertainty);
    evidence.mark(uncertainty === undefined ? 'hidden-over' : 'hidden', uncertainty ?? prefix);
  }

  /** Gives blocking queries to the leaves that change most. */
  assignHot(): void {
    const leaves = this.table.all;
    const most = this.deps.hotMax();
    const isRoomy = leaves.length <= most;
    const now = this.deps.gateway.clock.monoMs();
    if (!isRoomy && now - this.#assignedAtMs < 4 * this.deps.limits.tickMs) return;
    this.#assignedAtMs = now;
    // A leaf keeps its query against one that changes only a little more.
    const rank = (leaf: LeafState): number => (leaf.score + 0.5) * (leaf.hot ? 2 : 1);
    const ranked = isRoomy ? leaves : leaves.toSorted((a, b) => rank(b) - rank(a));
    ranked.forEach((leaf, at) => {
      const isHot = at < most;
      leaf.score *= 0.9;
      if (leaf.hot === isHot) return;
      leaf.hot = isHot;
      // A leaf without an index is being listed already.
      if (leaf.index > 0) leaf.interrupt();
    });
  }

  /** `copied`: the sizes of the values that are new here, by key. */
  #count(part: readonly MirrorRecord[], copied: ReadonlyMap<string, number>, by: 1 | -1): void {
    for (const record of part) {
      if (record.value === null) {
        this.counts.deleted += by;
        continue;
      }
      const bytes = copied.get(record.key);
      if (bytes === undefined) continue;
      this.counts.copied += by;
      this.counts.copiedBytes += by * bytes;
    }
  }

  #cursors(): Readonly<Record<string, string>> {
    const { counts, rule, deps, table } = this;
    this.#batches += 1;
    if (this.#batches * leavesPerBatch < table.all.length) return {};
    this.#batches = 0;
    const cursor = { timeline: deps.timeline(), term: rule.term, counts, leaves: table.all };
    return { [this.#cursorName]: encodeKvCursor(cursor) };
  }

  get #absentKey(): string {
    return `${this.rule.prefix}${gatewayKey.absent}`;
  }

  get #cursorName(): string {
    return `tail/${this.rule.prefix}`;
  }

  #storedCursor(): ReturnType<typeof decodeKvCursor> {
    const { gateway, source, timeline } = this.deps;
    const row = gateway.view.get(Kind.copyProgress, source().id);
    const cursor = decodeKvCursor(mirrorState(row?.value ?? null, source().id).cursors[this.#cursorName]);
    return cursor?.term === this.rule.term && cursor.timeline === timeline() ? cursor : undefined;
  }

  /** Starts a leaf only after the leaves that it replaces have ended. Otherwise their pending records would be counted twice. */
  #follow(leaf: LeafState, replaced: readonly LeafState[]): void {
    const ends = replaced.flatMap((other) => this.#loops.get(other) ?? []);
    const loop = Promise.all(ends).then(() => runLeaf(this, leaf));
    this.#loops.set(leaf, this.#guard(loop.finally(() => this.#loops.delete(leaf))));
  }

  /** `stop` waits for the work. An error in it is a defect, and is logged. */
  #guard(work: Promise<void>): Promise<void> {
    const guarded = work
      .catch((error: unknown) => {
        if (this.signal.aborted || error instanceof Outdated) return;
        this.problem = describe(error);
        this.deps.gateway.log.error({ err: error, prefix: this.rule.prefix }, 'bug in replication');
      })
      .finally(() => this.#running.delete(guarded));
    this.#running.add(guarded);
    return guarded;
  }
}
