import { batchesOf } from '../kernel/batches.ts';
import type { Steps } from '../kernel/steps.ts';
import { Kind } from '../state/kinds.ts';
import { rowsInPages } from '../state/scan-rows.ts';
import { isLeftOver } from '../state/sharing/commands.ts';
import { followsOf } from '../state/sharing/settings.ts';
import type { ReadView } from '../state/store.ts';
import { topic } from '../state/topics.ts';
import { Budgets, type BudgetSettings } from './budgets.ts';
import { CopyLoop, type CopyPorts } from './copy-loop.ts';

export interface FollowerPorts extends CopyPorts {
  /** Whether this gateway acts for the owner of the root zone now, and has all that earlier owners wrote. */
  readonly isWriter: () => boolean;
  readonly budgets: BudgetSettings;
  /** Called when a copy gets a problem or another one, and with '' when that is over. */
  readonly onProblem: (id: string, problem: string) => void;
  readonly onDefect: (error: unknown) => void;
}

/** The ages are written after each pass, but not more often than this, and at least this often. */
const agesMsMin = 500;
const agesMsMax = 1500;
/** How often a gateway with copies checks whether it has become their writer. */
const lookMs = 250;

/** Runs the copies of this datacenter while this gateway is their writer. Without copies it has no timer and writes nothing. */
export class FeedFollower {
  readonly #ports: FollowerPorts;
  readonly #budgets: Budgets;
  readonly #loops = new Map<string, CopyLoop>();
  readonly #problems = new Map<string, string>();
  #cancelLook: (() => void) | undefined;
  #agesMs = -Infinity;
  #hasNews = false;
  #isWritingAges = false;
  #mustSweep = true;
  #isStopped = false;

  constructor(ports: FollowerPorts) {
    this.#ports = ports;
    this.#budgets = new Budgets(ports.budgets, ports.monoMs);
  }

  /** Call it with the topics of every commit. */
  touch(topics: ReadonlySet<string>): void {
    for (const { index } of this.#loops.values()) index.touch(topics);
    if (topics.has(topic.sharing) || topics.has(topic.zones)) this.look();
  }

  /** See `CopyLoop.catchUp`. */
  catchUp(id: string): Promise<string | undefined> {
    this.look();
    return this.#loops.get(id)?.catchUp() ?? Promise.resolve('this gateway does not write the copy now');
  }

  stop(): void {
    this.#isStopped = true;
    this.look();
  }

  /** Starts and stops loops as the registers say. */
  look(): void {
    const { view, isWriter, after, onDefect } = this.#ports;
    this.#cancelLook?.();
    const all = this.#isStopped ? [] : followsOf(view);
    const writes = !this.#isStopped && view.tableIndex(Kind.sharing) > 0 && isWriter();
    const wanted = new Map(writes ? all.map((follow) => [follow.id, follow]) : []);
    for (const [id, loop] of this.#loops) {
      if (wanted.get(id)?.cluster === loop.follow.cluster) continue;
      loop.stop();
      this.#loops.delete(id);
      this.#problems.delete(id);
      this.#mustSweep = true;
    }
    for (const [id, follow] of wanted) {
      if (this.#loops.has(id)) continue;
      const loop: CopyLoop = new CopyLoop(this.#ports, this.#budgets, follow, () => this.#progressed(loop));
      this.#loops.set(id, loop);
      loop.run().catch(onDefect);
    }
    if (writes && this.#mustSweep) this.#sweep().catch(onDefect);
    this.#writeAges();
    if (all.length > 0) this.#cancelLook = after(lookMs, () => this.look());
  }

  #progressed({ follow: { id }, progress: { problem } }: CopyLoop): void {
    if (problem !== (this.#problems.get(id) ?? '')) this.#ports.onProblem(id, problem);
    this.#problems.set(id, problem);
    this.#hasNews = true;
    this.#writeAges();
  }

  #writeAges(): void {
    const { monoMs, wallMs, propose, onDefect } = this.#ports;
    const isDue = monoMs() - this.#agesMs >= (this.#hasNews ? agesMsMin : agesMsMax);
    if (!isDue || this.#isWritingAges || this.#loops.size === 0) return;
    [this.#agesMs, this.#hasNews, this.#isWritingAges] = [monoMs(), false, true];
    const copies = Object.fromEntries([...this.#loops].map(([id, { progress }]) => [id, progress]));
    propose({ kind: 'copy-ages', progress: { writtenMs: wallMs(), copies } })
      .finally(() => (this.#isWritingAges = false))
      .catch(onDefect);
  }

  /** Deletes the instances of homes that are no longer followed. */
  async #sweep(): Promise<void> {
    const { view, scheduler, propose } = this.#ports;
    this.#mustSweep = false;
    for (const keys of batchesOf(await scheduler.run('looking for ended copies', leftOver(view)), 128)) {
      if (this.#isStopped || (await propose({ kind: 'copy-sweep', keys })).kind !== 'catalog') return;
    }
  }
}

function* leftOver(view: ReadView): Steps<string[]> {
  const keys: string[] = [];
  for (const { key, value } of rowsInPages(view, Kind.copiedService)) {
    if (value !== null && isLeftOver(view, key)) keys.push(key);
    yield;
  }
  return keys;
}
