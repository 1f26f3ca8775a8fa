import { compareUtf8 } from '../kernel/utf8-order.ts';
import type { FeedChange } from '../state/sharing/commands.ts';
import type { Feed, HomeFacts } from '../state/sharing/settings.ts';
import type { ReadView } from '../state/store.ts';
import type { Allowance } from './budgets.ts';
import { digestOfRow } from './digests.ts';
import type { FeedIndex } from './feed-index.ts';
import type { FeedRow, Fetched } from './messages.ts';
import { isLinkTarget, linksOf, rowProblem, type RowLimits } from './row-checks.ts';

export interface CopyWriterOptions extends RowLimits {
  readonly view: ReadView;
  readonly feed: Feed;
  readonly index: FeedIndex;
  readonly allowance: Allowance;
  readonly sleep: (ms: number) => Promise<void>;
  /** Resolves once the changes are committed. Rejects if they are refused. */
  readonly commit: (changes: readonly FeedChange[]) => Promise<void>;
}

/** One commit has at most this many changes, and ends at this many bytes. A copy pays for one at a time. */
const commitRowsMax = 100;
const commitBytesMax = 256 * 1024;

/**
 * Decides what becomes of fetched rows: they are written, skipped, or held back for what they link to.
 *
 * A missing policy may be the one that denies, and a pass sees different buckets at different times. So a token is not written
 * before its policies, and a policy is not deleted before its tokens have been updated. Where a pass cannot tell, the next one
 * decides: it began after the row was seen, so it has brought everything that the home wrote before that row.
 *
 *     pass 1   token T links to P, which is missing   T is held back     policy Q is gone       Q stays
 *     pass 2   P is still missing: the home has none  T is written       Q is still gone        Q is deleted
 */
export class CopyWriter {
  readonly #options: CopyWriterOptions;
  /** What is wrong with each skipped row. The index claims it, so it is not fetched again until it changes. */
  readonly skipped = new Map<string, string>();
  /** Those of them that only link to a skipped row. */
  readonly #blocked = new Set<string>();
  /** The changes of this pass that are not written yet. */
  readonly #pending = new Map<string, FeedChange>();
  /** The changes that the last pass held back, by the hash of their row. */
  #doubted = new Map<string, number | undefined>();
  /** The setting that a row of this pass did not fit into. */
  exceeded: string | undefined;

  constructor(options: CopyWriterOptions) {
    this.#options = options;
  }

  get hasDoubts(): boolean {
    return this.#doubted.size > 0;
  }

  /** Handles the reply to one fetch. */
  async take({ rows, gone }: Fetched, facts: HomeFacts): Promise<void> {
    const { feed, index, allowance, sleep } = this.#options;
    const deletions: FeedChange[] = [];
    for (const key of gone) {
      this.#forget(key);
      if (index.source.read(key) === undefined) continue;
      if (isLinkTarget(feed, key)) this.#pending.set(key, { key, value: null });
      else deletions.push({ key, value: null });
    }
    // Deletions come first: they revoke tokens, and they make room.
    await this.#write(deletions);
    const admitted = new Set(rows.filter((row) => this.#admit(row, facts)));
    await this.#write(this.#linked([...admitted], () => false));
    // A home pays for the rows that were of no use, too.
    const wasted = rows.filter((row) => !admitted.has(row));
    if (wasted.length > 0) await allowance.pay(sizeOf(wasted), sleep);
  }

  /** Writes what was held back, as far as that is safe. Call it when a pass has fetched all its buckets. */
  async settle(): Promise<void> {
    const isWhole = this.exceeded === undefined;
    const isConfirmed = ({ key }: FeedChange): boolean =>
      isWhole && this.#doubted.has(key) && this.#doubted.get(key) === this.#hashOf(key);
    const rows = [...this.#pending.values()].filter((change): change is FeedRow => change.value !== null);
    await this.#write(this.#linked(rows, isConfirmed));
    const left = [...this.#pending.values()];
    if (left.every(({ value }) => value === null)) await this.#write(left.filter(isConfirmed));
    this.#doubted = new Map([...this.#pending.keys()].map((key) => [key, this.#hashOf(key)]));
  }

  /** Call it after each pass, also after a failed one. What was not written is fetched again. */
  endPass(): void {
    for (const key of this.#pending.keys()) this.#options.index.release(key);
    this.#pending.clear();
    this.exceeded = undefined;
  }

  #hashOf(key: string): number | undefined {
    return this.#pending.get(key)?.value ? this.#options.index.digests.get(key)?.hash : undefined;
  }

  /** Counts a row as part of the copy if it fits. Returns whether it is also valid. */
  #admit(row: FeedRow, facts: HomeFacts): boolean {
    const { view, feed, valueBytesMax, index, allowance } = this.#options;
    const { key, value } = row;
    const problem = rowProblem(view, { feed, facts, valueBytesMax }, row);
    const before = index.digests.get(key);
    // Only the key of a skipped row is kept, beside an earlier version that may be stored.
    const bytes =
      problem === undefined ? key.length + value.length : Math.max(key.length, before?.bytes ?? 0);
    const exceeded = allowance.exceededBy({ rows: before ? 0 : 1, bytes: bytes - (before?.bytes ?? 0) });
    this.exceeded ??= exceeded;
    if (exceeded !== undefined) return false;
    this.#forget(key);
    index.claim(key, { hash: digestOfRow(key, value).hash, bytes });
    if (problem === undefined) this.#pending.set(key, row);
    else this.skipped.set(key, problem);
    return problem === undefined;
  }

  /** The home has changed or deleted a row. If that was skipped, the rows that may link to it get another chance. */
  #forget(key: string): void {
    const { feed, index } = this.#options;
    const wasSkipped = this.skipped.delete(key);
    this.#blocked.delete(key);
    if (this.#pending.delete(key) || wasSkipped) index.release(key);
    if (wasSkipped && isLinkTarget(feed, key)) for (const each of this.#blocked) this.#forget(each);
  }

  /** The rows that may be written now, in the order policies, roles, tokens. `mayDangle`: what it lacks does not exist at home. */
  #linked(rows: readonly FeedRow[], mayDangle: (row: FeedRow) => boolean): readonly FeedRow[] {
    const { feed, index } = this.#options;
    const ready = new Map<string, FeedRow>();
    for (const row of rows.toSorted((a, b) => compareUtf8(a.key, b.key))) {
      if (this.#pending.get(row.key) !== row) continue;
      const links = linksOf(feed, row).filter((key) => !ready.has(key));
      const skipped = links.find((key) => this.skipped.has(key));
      if (skipped !== undefined) {
        this.#pending.delete(row.key);
        this.#blocked.add(row.key);
        this.skipped.set(row.key, `it links to ${skipped}, which was skipped`);
      } else if (!links.some((key) => this.#pending.get(key)?.value)) {
        const isThere = (key: string): boolean =>
          !this.#pending.has(key) && index.source.read(key) !== undefined;
        if (links.every(isThere) || mayDangle(row)) ready.set(row.key, row);
      }
    }
    return [...ready.values()];
  }

  async #write(changes: readonly FeedChange[]): Promise<void> {
    const { index, allowance, sleep, commit } = this.#options;
    for (const batch of commitsOf(changes)) {
      await allowance.pay(sizeOf(batch), sleep);
      await commit(batch);
      for (const { key } of batch) {
        this.#pending.delete(key);
        index.release(key);
      }
    }
  }
}

function sizeOf(changes: readonly FeedChange[]): { readonly rows: number; readonly bytes: number } {
  return { rows: changes.length, bytes: changes.reduce((sum, each) => sum + bytesOf(each), 0) };
}

function bytesOf({ key, value }: FeedChange): number {
  return key.length + (value?.length ?? 0);
}

export function* commitsOf(changes: readonly FeedChange[]): Iterable<readonly FeedChange[]> {
  let [batch, bytes]: [FeedChange[], number] = [[], 0];
  for (const change of changes) {
    batch.push(change);
    bytes += bytesOf(change);
    if (batch.length < commitRowsMax && bytes < commitBytesMax) continue;
    yield batch;
    [batch, bytes] = [[], 0];
  }
  if (batch.length > 0) yield batch;
}
