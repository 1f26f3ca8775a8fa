import { filterEach } from '../../../src/kernel/steps.ts';
import { commonPrefix, sortedUnique } from '../../../src/kernel/utf8-order.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { hasTrueName } from '../../consul/rules/key-rules.ts';
import { splitLeaves, type Leaf } from '../../consul/rules/leaves.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import type { TailDeps } from '../deps.ts';
import type { LeafState } from './leaf-state.ts';
import type { LeafPlanner } from './leaf-planner.ts';
import type { LeafTable } from './leaf-table.ts';
import { describe, orAborted, retryMsAfter } from '../errors.ts';
import { namesHere } from '../../ports/names-here.ts';
import { Task } from '../../../src/kernel/task.ts';

/** The tail of the rule that is searched. */
export interface DiscoveryHost {
  readonly rule: PhaseRule;
  readonly deps: TailDeps;
  readonly signal: AbortSignal;
  readonly table: LeafTable;
  readonly planner: LeafPlanner;
  owns(key: string): boolean;
  insert(places: readonly Leaf[], insteadOf?: readonly LeafState[]): void;
  /** To be called with the number of names at Consul. */
  counted(names: number): void;
}

/**
 * The pause between two lists of all names grows with their number: 2 s for 100,000. It does not depend on how long a list took,
 * because most of that time may be spent behind other tasks. Guesses.
 */
const floorMs = 500;
const pauseMsPerName = 0.02;

/** Up to so many new names get a leaf each. More are split as for a plan. */
const singlesMax = 64;

/** How many keys outside of all leaves are remembered. The next plan finds the others. */
const strayMax = 10_000;

/** Leaves are joined when together they have this part of what one leaf may have. */
const joinBelow = 1 / 4;

/** Finds keys that no leaf covers, by a blocking query for all names. It is idle while a single leaf covers the whole rule. */
export class Discovery {
  /** When the last list of all names was asked for, in monotonic milliseconds. -1: there was none. */
  askedAtMs = -1;
  /** Why the last look failed. Undefined: it did not. */
  problem: string | undefined;
  /** Names in the last list that are not UTF-8. No leaf can be made for them. */
  nameless: readonly string[] = [];
  readonly #host: DiscoveryHost;
  /** Keys that this replica has and no leaf covers. */
  readonly #strays = new Set<string>();
  readonly #task: Task;
  /** The index for the next blocking query. 0: the names are read at once. */
  #index = 0;

  constructor(host: DiscoveryHost) {
    this.#host = host;
    const { gateway } = host.deps;
    this.#task = new Task(gateway.clock, {
      round: (_, woken) => this.#round(woken),
      retryMs: (failures) => retryMsAfter(failures, gateway),
    });
  }

  /** Looks at all names without waiting for a change. */
  now(): void {
    this.#index = 0;
    this.#task.wake();
  }

  /** To be called when a key is written here that no leaf covers. */
  stray(key: string): void {
    if (this.#strays.size < strayMax) this.#strays.add(key);
  }

  run(): Promise<void> {
    return this.#task.runUntil(this.#host.signal);
  }

  async #round(woken: AbortSignal): Promise<number> {
    const { deps, table, signal } = this.#host;
    if (table.isWhole) return deps.limits.waitMs;
    await orAborted(deps.paused(), signal);
    try {
      const startMs = deps.gateway.clock.monoMs();
      const looked = await this.#look(this.#index, woken);
      this.#index = woken.aborted ? 0 : looked.index;
      this.askedAtMs = startMs;
      this.problem = undefined;
      return Math.max(floorMs, looked.names * pauseMsPerName);
    } catch (error) {
      if (woken.aborted) return 0;
      this.problem = describe(error);
      throw error;
    }
  }

  async #look(
    after: number,
    signal: AbortSignal,
  ): Promise<{ readonly index: number; readonly names: number }> {
    const { deps, rule, planner, table } = this.#host;
    const { gateway, reader, limits } = deps;
    const waiting = { index: after, waitMs: limits.waitMs };
    const answer = await reader.keys(rule.prefix, undefined, { waiting, signal });
    if (answer.kind === 'keys') {
      const names = await scheduler.run(
        'looking for new keys',
        filterEach(answer.names, (name) => this.#host.owns(name)),
      );
      this.#host.counted(names.length);
      this.nameless = names.filter((name) => !hasTrueName(name));
      await this.cover(names);
      const isStray = (name: string): boolean => table.find(name) === undefined && this.#host.owns(name);
      // Leaves that were restored from a cursor may miss keys that this replica has received since, and that Consul has deleted
      // again.
      if (this.askedAtMs < 0)
        await this.cover(await namesHere(gateway.view, rule.prefix, undefined, isStray));
      const index = answer.meta.index === null || answer.meta.index < after ? 0 : answer.meta.index;
      return { index, names: answer.names.length };
    }
    // There are too many names for one response. So they are read in pieces, without waiting for a change.
    let total = 0;
    const nameless: string[] = [];
    for await (const { names } of planner.pieces(rule.prefix)) {
      total += names.length;
      nameless.push(...names.filter((name) => !hasTrueName(name)));
      await this.cover(names);
    }
    this.#host.counted(total);
    this.nameless = nameless;
    return { index: 0, names: total };
  }

  /** Makes leaves for those of the names that have none, and for keys that were written here outside of all leaves. */
  async cover(names: readonly string[]): Promise<void> {
    const isUncovered = (name: string): boolean => this.#host.table.find(name) === undefined;
    // Leaves may be made while the names are searched.
    const found = [
      ...(await scheduler.run('looking for new keys', filterEach(names, isUncovered))),
      ...this.#strays,
    ].filter(isUncovered);
    this.#strays.clear();
    if (found.length === 0) return;
    const uncovered = sortedUnique(found);
    this.#host.insert(
      uncovered.length <= singlesMax ? this.#singles(uncovered) : [...this.#grouped(uncovered)],
    );
  }

  /** A leaf for each name. It also covers what may come below the name, unless another leaf does. */
  #singles(names: readonly string[]): readonly Leaf[] {
    const { table } = this.#host;
    return names.map((prefix) => {
      const isAbove = (other: string): boolean => other !== prefix && other.startsWith(prefix);
      const tree = !names.some(isAbove) && !table.below(prefix).some((leaf) => isAbove(leaf.prefix));
      return { prefix, tree };
    });
  }

  /** Leaves as a plan makes them, except where other leaves lie between the names. */
  *#grouped(names: readonly string[]): Generator<Leaf, void, undefined> {
    const { rule, planner, table } = this.#host;
    for (const region of splitLeaves(rule.prefix, names, planner.namesMax)) {
      const prefix = commonPrefix(region.names);
      const isFree = !table.all.some(
        (leaf) => leaf.prefix.startsWith(prefix) || prefix.startsWith(leaf.prefix),
      );
      if (isFree && region.tree) yield { prefix, tree: true };
      else if (region.names.length <= singlesMax) yield* this.#singles(region.names);
      else for (const name of region.names) yield { prefix: name, tree: false };
    }
  }

  /** Drops the leaves whose keys now belong to a rule with a longer prefix. */
  dropForeign(): void {
    const { table, rule, deps } = this.#host;
    const foreign = table.all.filter(
      ({ prefix }) => (deps.phases.ofKey(prefix)?.prefix.length ?? 0) > rule.prefix.length,
    );
    if (foreign.length > 0) this.#host.insert([], foreign);
  }

  /** Joins one group of neighbours that have become small. */
  join(): void {
    const { table, rule, deps } = this.#host;
    const { leafNamesMax, leafBytesAim, joinedRowsMax } = deps.limits;
    const leaves = table.all;
    const isSmall = (group: readonly LeafState[]): boolean =>
      group.every((leaf) => leaf.compared && leaf.index > 0 && leaf.question === undefined) &&
      group.reduce((sum, leaf) => sum + leaf.items, 0) <= leafNamesMax * joinBelow &&
      group.reduce((sum, leaf) => sum + leaf.rows, 0) <= joinedRowsMax &&
      group.reduce((sum, leaf) => sum + leaf.bytes, 0) <= leafBytesAim * joinBelow;
    for (let at = 0; at + 1 < leaves.length; at += 1) {
      const pair = leaves.slice(at, at + 2);
      if (!isSmall(pair)) continue;
      const prefix = commonPrefix(pair.map((leaf) => leaf.prefix));
      if (!prefix.startsWith(rule.prefix) || table.hasRuleBelow(prefix)) continue;
      const group = table.below(prefix);
      if (!isSmall(group)) continue;
      this.#host.insert([{ prefix, tree: true }], group);
      return;
    }
  }
}
