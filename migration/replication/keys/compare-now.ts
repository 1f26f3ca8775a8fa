import { orAborted } from '../errors.ts';
import { stillStands, writeCheckpoint, type Checkpoint } from './checkpoint.ts';
import type { Discovery, DiscoveryHost } from './discovery.ts';
import type { TailCounts } from './kv-cursor.ts';
import type { LeafState } from './leaf-state.ts';
import { uncertaintyOf } from './uncertainty.ts';
import { unchangedLeaves } from './unchanged-leaves.ts';

/** The tail of the rule that is compared. */
export interface ComparedRule extends DiscoveryHost {
  readonly counts: TailCounts;
  readonly problem: string | undefined;
  /** How often a leaf has been split. The pieces may miss a key that was written during the split. */
  readonly splits: number;
}

/** The result of a pass: these leaves had everything that Consul had below the prefix at the checkpoint. */
interface Proved {
  readonly prefix: string;
  readonly checkpoint: Checkpoint;
  readonly leaves: ReadonlySet<LeafState>;
}

interface Pass {
  readonly prefix: string;
  /** Only responses to requests from this time on count. Monotonic milliseconds. */
  readonly startMs: number;
  /** Aborts when the time is over. */
  readonly signal: AbortSignal;
}

/** Little changes during a pass that is shorter than this. Guess. */
const shortPassMs = 250;
/** Passes are repeated while each takes less than this part of the time of the one before. Guess. */
const shrinking = 0.7;
const pollMs = 10;
/** Leaves that are interrupted in one turn of the event loop. */
const askedAtOnce = 8;

/** Brings the keys of a rule up to Consul's current state, for a cutover. */
export class Comparer {
  readonly #rule: ComparedRule;
  readonly #discovery: Discovery;
  #proved: Proved | undefined;
  /** The prefix that is being compared. */
  #prefix: string | undefined;

  constructor(rule: ComparedRule, discovery: Discovery) {
    this.#rule = rule;
    this.#discovery = discovery;
  }

  isComparing(leaf: LeafState): boolean {
    return this.#prefix !== undefined && leaf.prefix.startsWith(this.#prefix);
  }

  /** As `TailControl.compareNow`. */
  async compareNow(
    prefix: string,
    waitMs: number,
    isPaused: boolean,
  ): Promise<{ entries: number; changed: number }> {
    const { counts, deps } = this.#rule;
    const before = counts.copied + counts.deleted;
    const over = new AbortController();
    const signal = AbortSignal.any([over.signal, this.#rule.signal]);
    void deps.gateway.clock.sleep(waitMs, signal).then(() => over.abort());
    const doubt = (): string | undefined =>
      uncertaintyOf(this.#concerned(prefix).filter((leaf) => leaf.unproved > 0));
    this.#prefix = prefix;
    try {
      if (isPaused) await this.#pass(prefix, signal);
      else await this.#prepare(prefix, signal);
      // A key that was deleted during the comparison is proved by the next one.
      if (doubt() !== undefined) await this.#pass(prefix, signal);
    } finally {
      this.#prefix = undefined;
      over.abort();
    }
    const left = doubt();
    if (left !== undefined) throw new Error(left);
    const entries = this.#concerned(prefix).reduce((sum, leaf) => sum + leaf.items, 0);
    return { entries, changed: counts.copied + counts.deleted - before };
  }

  /** Reads everything, and then repeatedly what has changed meanwhile, until little is left for the write pause. */
  async #prepare(prefix: string, signal: AbortSignal): Promise<void> {
    const { monoMs } = this.#rule.deps.gateway.clock;
    this.#proved = undefined;
    for (let lastMs = Infinity; ;) {
      const startMs = monoMs();
      await this.#pass(prefix, signal);
      const tookMs = monoMs() - startMs;
      if (this.#proved === undefined || tookMs < shortPassMs || tookMs > lastMs * shrinking) return;
      lastMs = tookMs;
    }
  }

  /** Reads the leaves that changed since the last pass. Where that cannot be told, it reads all. */
  async #pass(prefix: string, signal: AbortSignal): Promise<void> {
    const { deps, rule, table } = this.#rule;
    const last = this.#proved?.prefix === prefix ? this.#proved : undefined;
    this.#proved = undefined;
    const checkpoint =
      table.isWhole || deps.paused() !== undefined
        ? undefined
        : await this.#tried(writeCheckpoint(deps, rule.prefix, last?.checkpoint), signal);
    const pass = { prefix, signal, startMs: deps.gateway.clock.monoMs() };
    for (let splits = -1; splits !== this.#rule.splits;) {
      ({ splits } = this.#rule);
      if (last === undefined || !(await this.#readChanged(pass, last))) await this.#readAll(pass);
    }
    this.#proved = checkpoint && { prefix, checkpoint, leaves: new Set(this.#concerned(prefix)) };
  }

  async #readAll(pass: Pass): Promise<void> {
    const { table, deps } = this.#rule;
    const askedMs = deps.gateway.clock.monoMs();
    this.#discovery.now();
    const areNamesKnown = (): boolean =>
      table.all.length > 0 && (table.isWhole || this.#discovery.askedAtMs >= askedMs);
    await this.#read(pass, () => true, areNamesKnown);
  }

  /** False: it is not proved that the other leaves are unchanged. */
  async #readChanged(pass: Pass, { checkpoint, leaves }: Proved): Promise<boolean> {
    const { prefix, signal } = pass;
    const [host, discovery] = [this.#rule, this.#discovery];
    // A late relay changes a key in this replica without any change at Consul.
    const isAsProved = (leaf: LeafState): boolean =>
      leaves.has(leaf) && leaf.touchedAtMs < checkpoint.atMs && leaf.isCertain;
    const below = prefix.startsWith(host.rule.prefix) ? prefix : host.rule.prefix;
    const search = { host, discovery, signal, index: checkpoint.index, isOfInterest: isAsProved };
    const [found] = await Promise.all([
      this.#tried(unchangedLeaves(search, below), signal),
      this.#read(pass, (leaf) => !isAsProved(leaf)),
    ]);
    if (found === undefined) return false;
    await discovery.cover([]);
    const unchanged = new Set(found);
    await this.#read(pass, (leaf) => !unchanged.has(leaf) || !isAsProved(leaf));
    return (await this.#tried(stillStands(host.deps, checkpoint), signal)) === true;
  }

  /** Resolves when each wanted leaf was compared in this pass. */
  async #read(
    { prefix, startMs, signal }: Pass,
    isWanted: (leaf: LeafState) => boolean,
    areNamesKnown = (): boolean => true,
  ): Promise<void> {
    const asked = new Set<LeafState>();
    for (;;) {
      const leaves = this.#concerned(prefix);
      const open = leaves.filter((leaf) => leaf.comparedAtMs < startMs && isWanted(leaf));
      if (open.length === 0 && areNamesKnown()) return;
      if (signal.aborted) {
        throw new Error(
          `${open.length} of ${leaves.length} parts of the key tree were not compared in time: ${this.#why(open)}`,
        );
      }
      for (const leaf of open.filter((each) => !asked.has(each)).slice(0, askedAtOnce)) {
        asked.add(leaf);
        leaf.isDue = true;
        leaf.interrupt();
      }
      await this.#rule.deps.gateway.clock.sleep(pollMs, signal);
    }
  }

  #why(open: readonly LeafState[]): string {
    const stuck = open.find((leaf) => leaf.problem !== undefined || leaf.question !== undefined);
    if (stuck !== undefined) return stuck.problem ?? 'mass delete held back';
    return this.#rule.problem ?? uncertaintyOf(open) ?? 'Consul is slow';
  }

  /**
   * Resolves to undefined if the work fails or times out. The caller then reads all leaves, which reports the failure if it
   * persists.
   */
  async #tried<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
    let result: T | undefined;
    const ended = work.then(
      (value) => void (result = value),
      (error: unknown) => this.#rule.deps.gateway.log.debug({ why: String(error) }, 'all keys are compared'),
    );
    await orAborted(ended, signal);
    return result;
  }

  #concerned(prefix: string): readonly LeafState[] {
    return this.#rule.table.all.filter(
      (leaf) => leaf.prefix.startsWith(prefix) || prefix.startsWith(leaf.prefix),
    );
  }
}
