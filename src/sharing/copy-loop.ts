import { backoffMs } from '../kernel/backoff.ts';
import { errorText } from '../kernel/error-text.ts';
import type { Command, CommandOutcome } from '../state/command.ts';
import type { CopyWrite } from '../state/sharing/commands.ts';
import { allServices, copyAgeMs, covers, followsOf, progressOf } from '../state/sharing/settings.ts';
import type { CopyProgress, HomeFacts, StoredFollow } from '../state/sharing/settings.ts';
import type { Allowance, Budgets } from './budgets.ts';
import { commitsOf, CopyWriter } from './copy-writer.ts';
import { FeedIndex } from './feed-index.ts';
import { HomeLink, type Comparison, type WanPorts } from './home-link.ts';
import { fetchRowsMax, watchMsMax } from './messages.ts';
import { Wakeup, type SharingPorts } from './ports.ts';
import type { RowLimits } from './row-checks.ts';
import { copiedRows } from './row-sources.ts';
import { departedText, failedInstances } from './departed-home.ts';

export interface CopyPorts extends SharingPorts, WanPorts, RowLimits {
  readonly wallMs: () => number;
  /** Whether all known gateways of a datacenter have left. A gateway that has failed may only be cut off. */
  readonly hasLeft: (datacenter: string) => boolean;
  readonly propose: (command: Command) => Promise<CommandOutcome>;
}

/** Passes begin at least so far apart, so that a busy home costs few commits. */
const passMsMin = 50;
const retries = { firstMs: 250, ceilingMs: 2000 };
/** A pass over a full copy lists all its keys, and brings only deletions. */
const fullPassMsMin = 2000;
/** A gateway at home that is this far behind its own datacenter is left for another one. */
const homeLagMsMax = 10_000;
const problemLengthMax = 500;

/**
 * Keeps one copy up to date, in passes: compare with the home, then fetch each bucket that differs. A pass assumes nothing about
 * earlier ones, so a restore, a cut link and a change of gateways all heal in the same way. An error ends the pass and deletes nothing.
 */
export class CopyLoop {
  readonly follow: StoredFollow;
  readonly index: FeedIndex;
  readonly #ports: CopyPorts;
  readonly #allowance: Allowance;
  readonly #link: HomeLink;
  readonly #writer: CopyWriter;
  readonly #onProgress: () => void;
  /** Ends a watch at rest, and the other sleeps. */
  readonly #hurry: Wakeup;
  readonly #stopping: Wakeup;
  #isStopped = false;
  /** Monotonic. See `Comparison.asOfMs`. */
  #asOfMs: number | undefined;
  #problem: string;
  /** The problem is that no comparison succeeds. It ends with the next one, however long that pass then takes. */
  #isCutOff = true;
  #hasFailedInstances = false;
  #waiters: ((problem: string | undefined) => void)[] = [];

  constructor(ports: CopyPorts, budgets: Budgets, follow: StoredFollow, onProgress: () => void) {
    const { view, scheduler, valueBytesMax } = ports;
    const { home, feed } = follow;
    this.follow = follow;
    this.#ports = ports;
    this.#onProgress = onProgress;
    this.#hurry = new Wakeup(ports);
    this.#stopping = new Wakeup(ports);
    this.index = new FeedIndex(copiedRows(view, follow), scheduler);
    this.#allowance = budgets.open(follow, this.index.digests);
    this.#link = new HomeLink(ports, home, feed, this.index.digests);
    this.#writer = new CopyWriter({
      view,
      feed,
      valueBytesMax,
      index: this.index,
      allowance: this.#allowance,
      sleep: (ms) => this.#stopping.sleep(ms),
      commit: (changes) => this.#commit({ changes }),
    });
    const ageMs = follow.facts === null ? undefined : copyAgeMs(view, follow.id, ports.wallMs(), 0);
    this.#asOfMs = ageMs === undefined ? undefined : ports.monoMs() - ageMs;
    // A new writer has not heard from the home either.
    this.#problem = ageMs === undefined ? '' : (progressOf(view).copies[follow.id]?.problem ?? '');
  }

  get progress(): CopyProgress {
    const { wallMs, monoMs } = this.#ports;
    const { rows, bytes } = this.index.digests;
    const { skipped } = this.#writer;
    const [example] = skipped;
    return {
      asOfMs: this.#asOfMs === undefined ? 0 : Math.max(1, Math.floor(wallMs() - (monoMs() - this.#asOfMs))),
      rows: rows - skipped.size,
      bytes,
      skipped: skipped.size,
      skippedWhy: example === undefined ? '' : `${JSON.stringify(example[0].slice(0, 200))}: ${example[1]}`,
      problem: this.#problem,
      budgetUse: this.#allowance.use(),
    };
  }

  /** Resolves once the copy has all that was committed at home before the call, or with the reason why it has not. */
  catchUp(): Promise<string | undefined> {
    if (this.#problem !== '') return Promise.resolve(this.#problem);
    return new Promise((resolve) => {
      this.#waiters.push(resolve);
      this.#hurry.wake();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#problem = 'this gateway no longer writes the copy';
    this.#allowance.close();
    this.#hurry.wake();
    this.#stopping.wake();
    for (const resolve of this.#waiters.splice(0)) resolve(this.#problem);
  }

  /** Resolves after `stop`. */
  async run(): Promise<void> {
    const { monoMs } = this.#ports;
    for (let failures = 0; !this.#isStopped;) {
      const [waiters, startedMs] = [this.#waiters.splice(0), monoMs()];
      let [problem, gapMs] = ['', passMsMin];
      try {
        await this.#pass(waiters.length > 0 || this.#writer.hasDoubts);
        const { exceeded } = this.#writer;
        if (exceeded !== undefined) {
          problem = `it is over its budget (${exceeded}) and takes only deletions. Share less, or raise the budget`;
          gapMs = monoMs() - startedMs + fullPassMsMin;
        }
        failures = 0;
      } catch (error) {
        problem = errorText(error).slice(0, problemLengthMax);
        gapMs = monoMs() - startedMs + backoffMs(failures++, retries);
        this.#link.moveOn();
      }
      this.#writer.endPass();
      if (problem === '' && this.#writer.hasDoubts && !this.#isStopped)
        this.#waiters.push(...waiters.splice(0));
      if (problem !== '') waiters.push(...this.#waiters.splice(0));
      for (const resolve of waiters) resolve(problem === '' ? undefined : problem);
      if (this.#isStopped) return;
      this.#problem = problem;
      this.#onProgress();
      if (monoMs() < startedMs + gapMs) await this.#stopping.sleep(startedMs + gapMs - monoMs());
    }
  }

  async #pass(isConsistent: boolean): Promise<void> {
    const wasCutOff = this.#isCutOff;
    this.#isCutOff = true;
    await this.index.refresh();
    await this.#endIfHomeHasLeft();
    const comparison = await this.#compare(isConsistent);
    if (comparison === undefined) return;
    const { cluster, facts, asOfMs } = comparison;
    const { home } = this.follow;
    if (cluster !== this.follow.cluster) {
      throw new Error(
        `${home} was rebuilt: its cluster id is ${cluster}, not ${this.follow.cluster}. ` +
          `The copy stays as it is until you run "grapevine follow ${home}" again`,
      );
    }
    this.#link.use(comparison);
    this.#isCutOff = false;
    if (wasCutOff) this.#problem = '';
    // A service that is no longer shared must not look as if it had no instances.
    const before = this.#facts();
    if (before !== null)
      await this.#putFacts({ ...facts, services: common(before.services, facts.services) });
    const writer = this.#writer;
    const { changes, differing } = comparison;
    if (changes !== null) await writer.take(changes, facts);
    for (const queue = changes === null ? [...differing] : []; queue.length > 0 && !this.#isStopped;) {
      const rowsMax = writer.exceeded === undefined ? fetchRowsMax : 0;
      const fetched = await this.#link.fetch(comparison, queue, rowsMax);
      await writer.take(fetched, facts);
      if (writer.exceeded === undefined) queue.push(...fetched.unfinished);
    }
    if (this.#isStopped) throw new Error(this.#problem);
    await writer.settle();
    if (writer.exceeded !== undefined || writer.hasDoubts) return;
    await this.#putFacts(facts);
    this.#asOfMs = Math.max(this.#asOfMs ?? -Infinity, asOfMs);
    if (comparison.differing.length === 0 && this.#ports.monoMs() - asOfMs > homeLagMsMax)
      this.#link.moveOn();
  }

  async #endIfHomeHasLeft(): Promise<void> {
    const { hasLeft, gatewaysOf, scheduler } = this.#ports;
    const { home, feed } = this.follow;
    const problem = departedText(this.follow).slice(0, problemLengthMax);
    // The WAN pool forgets those that have left, but the problem is stored.
    if (!hasLeft(home) && (this.#problem !== problem || gatewaysOf(home).length > 0)) {
      this.#hasFailedInstances = false;
      return;
    }
    if (feed.of === 'services' && !this.#hasFailedInstances) {
      const failed = await scheduler.run('failing copied instances', failedInstances(this.index.source));
      for (const changes of commitsOf(failed)) await this.#commit({ changes });
      this.#hasFailedInstances = true;
    }
    throw new Error(problem);
  }

  /** Undefined: somebody waits for `catchUp`, which takes a comparison that begins after the call. */
  async #compare(isConsistent: boolean): Promise<Comparison | undefined> {
    if (isConsistent) return this.#link.compare(0, true);
    if (this.#waiters.length > 0) return undefined;
    const isAtRest = this.#problem === '' && this.#facts() !== null;
    const comparing = this.#link.compare(isAtRest ? watchMsMax : 0, false);
    try {
      return await Promise.race([comparing, this.#hurry.sleep(60_000).then(() => undefined)]);
    } finally {
      this.#hurry.wake();
    }
  }

  #facts(): HomeFacts | null {
    return followsOf(this.#ports.view).find(({ id }) => id === this.follow.id)?.facts ?? null;
  }

  async #putFacts(facts: HomeFacts): Promise<void> {
    const existing = this.#facts();
    const names = ['services', 'acls', 'defaultPolicy', 'keyListPolicy'] satisfies (keyof HomeFacts)[];
    if (JSON.stringify(existing, names) !== JSON.stringify(facts, names))
      await this.#commit({ changes: [], facts });
  }

  async #commit(write: Pick<CopyWrite, 'changes' | 'facts'>): Promise<void> {
    if (this.#isStopped) throw new Error(this.#problem);
    const { home, feed, cluster } = this.follow;
    const outcome = await this.#ports.propose({ kind: 'copy-write', home, feed, cluster, ...write });
    if (outcome.kind === 'refused') throw new Error(outcome.message);
    if (outcome.kind === 'not-owned')
      throw new Error(`zone ${JSON.stringify(outcome.zone)}: ${outcome.reason}`);
  }
}

function common(a: readonly string[], b: readonly string[]): readonly string[] {
  return a.includes(allServices) ? b : a.filter((name) => covers(b, name));
}
