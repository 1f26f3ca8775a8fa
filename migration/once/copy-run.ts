import { createHash } from 'node:crypto';
import { emptyTally, weighDeletes, type DeleteTally } from '../replication/rules/breaker.ts';
import type { ForkEvidence } from '../replication/rules/leaf-decision.ts';
import type { Leaf } from '../consul/rules/leaves.ts';
import type { MirrorKind } from '../consul/rules/canonical.ts';
import type { ConsulReader, SourceSelf } from '../consul/read/consul-reader.ts';
import { fitsBatch, wireBytes } from './batch.ts';
import {
  recordsPerBatchMax,
  type ApplyOutcome,
  type MirrorRecord,
  type MirrorState,
  type MirrorTarget,
} from './target.ts';
import { emptyCountsByKind, type CountsByKind } from './counts.ts';
import { cursorName, encodeCursor, type CopyCursor } from './cursor.ts';
import { NoticeBook, type Notice, type NoticeAction, type NoticeCode } from './notices.ts';
import type { Clock } from '../../src/kernel/clock.ts';

/** Asked when the mass-delete breaker trips. */
export type DeleteQuestion = {
  /** Where: a key prefix, or the catalog. */
  readonly where: string;
  readonly deletes: number;
  readonly live: number;
  readonly examples: readonly string[];
};

export type CopyOptions = {
  readonly source: ConsulReader;
  readonly target: MirrorTarget;
  readonly sourceId: string;
  readonly sourceSelf: SourceSelf;
  readonly tokenGiven: boolean;
  /** Key prefixes, `['']` for all. */
  readonly prefixes: readonly string[];
  readonly kv: boolean;
  readonly catalog: boolean;
  readonly dryRun: boolean;
  readonly allowDeletes: boolean;
  /** Start anew, even where an interrupted run could go on. */
  readonly startOver: boolean;
  /** Asks the user. Missing: the deletes are withheld. */
  readonly askDeletes?: (question: DeleteQuestion) => Promise<boolean>;
  readonly signal?: AbortSignal;
  readonly clock: Clock;
  readonly onProgress?: (progress: CopyProgress) => void;
  readonly onNotice?: (notice: Notice) => void;
  /** How many leaves are read at once. */
  readonly leavesAhead?: number;
  /** By default as many as the target takes. */
  readonly recordsPerBatch?: number;
};

export type CopyProgress = {
  readonly phase: 'kv' | 'catalog';
  readonly done: number;
  /** Grows while a very large key space is planned in pieces. */
  readonly total: number;
  readonly bytes: number;
  readonly where: string;
};

export type LeafEnd =
  | { readonly kind: 'done' }
  | { readonly kind: 'fork'; readonly evidence: readonly ForkEvidence[] };

export const done: LeafEnd = { kind: 'done' };

/** The state of one run: counts, cursor, and records that are not sent yet. */
export class CopyRun {
  readonly options: CopyOptions;
  /** Node names of the target's gateways, in lower case. */
  readonly gatewayNodes: ReadonlySet<string>;
  /** A hash of what is to be copied. */
  readonly selection: string;
  notices: NoticeBook;
  counts: CountsByKind;
  timeline: number;
  phase: CopyCursor['phase'] = 'kv';
  /** The last leaf that is done. Its keys, and all keys before them, are done. Null: none is. */
  position: Leaf | null = null;
  startedAtMs: number;
  bytes = 0;
  readonly resumed: boolean;
  #tally: DeleteTally = emptyTally;
  #pending: MirrorRecord[] = [];
  #pendingBytes = 0;
  #leavesSinceCommit = 0;
  #committedCursor = false;

  constructor(options: CopyOptions, state: MirrorState, cursor: CopyCursor | null) {
    this.options = options;
    this.gatewayNodes = new Set(state.gatewayNodes.map((name) => name.toLowerCase()));
    this.selection = selectionOf(options);
    this.timeline = Math.max(1, state.timeline);
    const usable =
      cursor !== null &&
      !options.startOver &&
      cursor.phase !== 'done' &&
      cursor.selection === this.selection &&
      cursor.timeline === this.timeline;
    this.resumed = usable;
    this.notices = new NoticeBook(this.#onNotice, usable ? cursor.notices : []);
    this.counts = usable ? structuredClone(cursor.counts) : emptyCountsByKind();
    this.startedAtMs = usable ? cursor.startedAtMs : options.clock.fleetMs();
    if (usable) {
      this.phase = cursor.phase;
      this.position = cursor.position;
      this.#committedCursor = true;
    }
  }

  get interrupted(): boolean {
    return this.options.signal?.aborted === true;
  }

  notice(code: NoticeCode, action: NoticeAction, kind: Notice['kind'], key: string, detail?: string): void {
    this.notices.add({ code, action, kind, key, ...(detail === undefined ? {} : { detail }) });
  }

  /** Whether the deletes of one leaf may go ahead. */
  async mayDelete(question: DeleteQuestion): Promise<boolean> {
    const { deletes, live } = question;
    const { trips, allowed, withheld } = weighDeletes(this.#tally, { deletes, live });
    const goAhead =
      !trips ||
      this.options.allowDeletes ||
      (deletes > 0 && (await this.options.askDeletes?.(question)) === true);
    this.#tally = goAhead ? allowed : withheld;
    return goAhead;
  }

  /** Queues a record. `predicted` is counted at once, and corrected when the target responds. */
  async send(record: MirrorRecord, predicted: 'copied' | 'deleted' | 'unchanged'): Promise<void> {
    const fill = { records: this.#pending.length, bytes: this.#pendingBytes };
    if (!fitsBatch(fill, record, this.options.recordsPerBatch ?? recordsPerBatchMax)) await this.commit();
    this.#pending.push(record);
    this.#pendingBytes += wireBytes(record);
    this.counts[record.kind][predicted] += 1;
  }

  /** To be called with each leaf that is done, in order, after its records were sent. */
  settled(position: Leaf): void {
    this.position = position;
  }

  /** To be called after each leaf. Commits the cursor now and then, also where nothing changes. */
  async leafDone(): Promise<void> {
    this.#leavesSinceCommit += 1;
    if (this.#leavesSinceCommit >= 64) await this.commit();
  }

  /** Commits what is queued, together with the cursor. */
  async commit(): Promise<void> {
    const idle = this.#pending.length === 0 && this.#leavesSinceCommit === 0;
    const records = this.#pending;
    this.#pending = [];
    this.#pendingBytes = 0;
    this.#leavesSinceCommit = 0;
    if (idle || this.options.dryRun) return;
    await this.#apply(records);
  }

  /** Ends the run: the next one starts anew. */
  async finish(): Promise<void> {
    this.phase = 'done';
    this.position = null;
    if (this.options.dryRun) return;
    // A run that changed nothing, and committed no cursor, writes nothing at all.
    if (this.#pending.length > 0 || this.#committedCursor) {
      const records = this.#pending;
      this.#pending = [];
      await this.#apply(records);
    }
  }

  /** Starts anew in the next timeline, because Consul's history was replaced. */
  async rebase(): Promise<void> {
    this.timeline += 1;
    this.phase = 'kv';
    this.position = null;
    this.counts = emptyCountsByKind();
    this.notices = new NoticeBook(this.#onNotice);
    this.#tally = emptyTally;
    this.#pending = [];
    this.#pendingBytes = 0;
    if (!this.options.dryRun) await this.#apply([]);
  }

  readonly #onNotice = (notice: Notice): void => this.options.onNotice?.(notice);

  async #apply(records: readonly MirrorRecord[]): Promise<void> {
    const cursor = encodeCursor({
      selection: this.selection,
      timeline: this.timeline,
      phase: this.phase,
      position: this.position,
      startedAtMs: this.startedAtMs,
      counts: this.counts,
      notices: this.notices.summary(),
    });
    const outcome = await this.options.target.apply({
      source: this.options.sourceId,
      timeline: this.timeline,
      records,
      cursors: { [cursorName]: cursor },
    });
    this.#committedCursor = true;
    this.#correct(records, outcome);
  }

  /** Corrects the counts where the target did not do what was predicted. */
  #correct(records: readonly MirrorRecord[], outcome: ApplyOutcome): void {
    const byId = new Map(records.map((record) => [`${record.kind} ${record.key}`, record]));
    const predictedOf = (
      kind: string,
      key: string,
    ): { kind: MirrorKind; from: 'copied' | 'deleted' } | null => {
      const record = byId.get(`${kind} ${key}`);
      return record === undefined
        ? null
        : { kind: record.kind, from: 'deleted' in record ? 'deleted' : 'copied' };
    };
    for (const refusal of outcome.refused) {
      const found = predictedOf(refusal.kind, refusal.key);
      if (found === null) continue;
      this.#move(found.kind, found.from, 'refused', 1);
      this.notice('refused', 'refused', found.kind, refusal.key, refusal.why);
    }
    for (const conflict of outcome.conflicts) {
      const found = predictedOf(conflict.kind, conflict.key);
      if (found === null) continue;
      this.#move(found.kind, found.from, 'kept', 1);
      this.notice('written-here', 'kept', found.kind, conflict.key, `term ${conflict.heldTerm}`);
    }
    const [first] = records;
    if (outcome.older > 0 && first !== undefined)
      this.#move(first.kind, 'copied', 'overtaken', outcome.older);
  }

  #move(
    kind: MirrorKind,
    from: 'copied' | 'deleted',
    to: 'refused' | 'kept' | 'overtaken',
    many: number,
  ): void {
    const counts = this.counts[kind];
    const moved = Math.min(many, counts[from]);
    counts[from] -= moved;
    counts[to] += many;
  }
}

function selectionOf(options: CopyOptions): string {
  const selection = JSON.stringify([options.prefixes, options.kv, options.catalog]);
  return createHash('sha256').update(selection).digest('hex').slice(0, 16);
}
