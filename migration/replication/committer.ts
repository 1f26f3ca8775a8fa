import { Kind } from '../../src/state/kinds.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import { decodeKv } from '../../src/state/values.ts';
import type { ReplicationDeps } from './deps.ts';
import { untilOthersCaughtUp } from './replication-backlog.ts';

/** What was done under a rule since its replication began. */
export interface ReplicationCounts {
  /** Entries that were new to this replica, or had another content. */
  readonly copied: number;
  readonly deleted: number;
  /** Size of the values of the copied keys. */
  readonly copiedBytes: number;
}

export const noCounts: ReplicationCounts = { copied: 0, deleted: 0, copiedBytes: 0 };

interface Job {
  /** The records that are not committed yet. */
  left: readonly MirrorRecord[];
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export interface CommitterOptions {
  /** The timeline in which all records were read. */
  readonly timeline: number;
  readonly counts: ReplicationCounts;
  /** The cursors to commit with a batch, so that the counts are exact after a crash. */
  readonly cursors: (counts: ReplicationCounts) => Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
}

/** Stores what the parts of a rule have found, in order, and the records of several parts in one batch. */
export class Committer {
  counts: ReplicationCounts;
  /** Whether a batch is being committed. At other times, what a commit changes comes from the gateways' own writes. */
  isCommitting = false;
  readonly #deps: ReplicationDeps;
  readonly #options: CommitterOptions;
  #queue: Job[] = [];
  #running: Promise<void> | undefined;

  constructor(deps: ReplicationDeps, options: CommitterOptions) {
    this.counts = options.counts;
    this.#deps = deps;
    this.#options = options;
  }

  /** Resolves when all records are durable. */
  async store(records: readonly MirrorRecord[]): Promise<void> {
    if (records.length === 0) return;
    await new Promise<void>((resolve, reject) => {
      this.#queue.push({ left: records, resolve, reject });
      this.#running ??= this.#run();
    });
  }

  /** Resolves when nothing is under way. */
  async idle(): Promise<void> {
    while (this.#running !== undefined) await this.#running;
  }

  async #run(): Promise<void> {
    const { gateway, throttles } = this.#deps;
    while (this.#queue.length > 0) {
      await untilOthersCaughtUp(gateway, throttles, this.#options.signal);
      try {
        await this.#apply(this.#nextBatch());
        for (const job of this.#queue) if (job.left.length === 0) job.resolve();
        this.#queue = this.#queue.filter(({ left }) => left.length > 0);
      } catch (error) {
        for (const job of this.#queue.splice(0)) job.reject(error);
      }
    }
    this.#running = undefined;
  }

  #nextBatch(): readonly MirrorRecord[] {
    const { batchRecordsMax, batchBytesMax } = this.#deps.limits;
    const batch: MirrorRecord[] = [];
    let bytes = 0;
    for (const job of this.#queue) {
      const before = batch.length;
      for (const record of job.left) {
        if (batch.length >= batchRecordsMax || bytes >= batchBytesMax) break;
        batch.push(record);
        bytes += 100 + record.key.length + (record.value?.length ?? 0);
      }
      job.left = job.left.slice(batch.length - before);
      if (job.left.length > 0) break;
    }
    return batch;
  }

  async #apply(records: readonly MirrorRecord[]): Promise<void> {
    const { gateway, source, paused, applying } = this.#deps;
    const { timeline, cursors, signal } = this.#options;
    signal.throwIfAborted();
    // The records are dropped, because they may come from another cluster. Consul is asked again when replication goes on.
    if (paused() !== undefined) throw new Error('replication is paused');
    if (timeline !== this.#deps.timeline()) throw new Error("Consul's history was replaced");
    const counts = this.#countsAfter(records);
    // Two readings may find one deletion. The second time, the key no longer shows the lock whose end has deleted it.
    applying(
      records.filter(({ kind, key, value }) => value !== null || gateway.view.get(kind, key)?.value !== null),
    );
    this.isCommitting = true;
    const outcome = await gateway
      .propose({
        kind: 'mirror-apply',
        source: source().id,
        timeline,
        records,
        cursors: cursors(counts),
      })
      .finally(() => (this.isCommitting = false));
    if (outcome.kind !== 'mirror')
      throw new Error('message' in outcome ? outcome.message : `not stored: ${outcome.kind}`);
    this.counts = counts;
  }

  /** Two parts may find the same change, so what counts is the difference from the replica. */
  #countsAfter(records: readonly MirrorRecord[]): ReplicationCounts {
    let { copied, deleted, copiedBytes } = this.counts;
    const distinct = new Map(records.map((record) => [`${record.kind} ${record.key}`, record]));
    for (const { kind, key, value } of distinct.values()) {
      const before = this.#deps.gateway.view.get(kind, key)?.value ?? null;
      if (value === null) deleted += before === null ? 0 : 1;
      else if (before === null || Buffer.compare(before, value) !== 0) {
        copied += 1;
        if (kind === Kind.kv) copiedBytes += decodeKv(value).value.length;
      }
    }
    return { copied, deleted, copiedBytes };
  }
}
