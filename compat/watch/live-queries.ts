import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import type { ReadView } from '../../src/state/store.ts';
import { readScopes, type Answer, type AnswerSteps, type Read, type StoredBody } from '../wire/http.ts';
import { KeptPages } from './kept-pages.ts';
import { Memo, type Query, type Waiter } from './memo.ts';
import { SmallTrees } from './small-trees.ts';

/** A response, and forms of its body that are made once for all clients that get it. */
export interface SharedAnswer {
  readonly answer: Answer;
  /** The body where it is long. That of `answer` is then empty. */
  readonly stored?: StoredBody;
  /** The length of the body in bytes, and the body as bytes. Set when first needed. */
  byteLength?: number;
  bytes?: Uint8Array;
}

/**
 * Runs the steps of a response on the scheduler, the first ones now. The caller releases `stored`. It rejects once `isAbandoned`
 * returns true.
 */
export type MakeAnswer = (
  steps: AnswerSteps,
  isAbandoned: () => boolean,
) => SharedAnswer | Promise<SharedAnswer>;

export interface LiveQueriesOptions {
  readonly view: ReadView;
  readonly memoBytesMax: number;
  /** For pages of long lists. */
  readonly pagesBytesMax: number;
  readonly storeBody: MakeAnswer;
  readonly scheduler: Scheduler;
  /** For waking blocking queries. Default: `scheduler`. */
  readonly wakeScheduler?: Scheduler;
  readonly onDefect: (error: unknown) => void;
  /** See `UnfinishedWrites.untilChanged`. A blocking query is evaluated after each commit, without a freshness check. */
  readonly untilWhole?: (scopes: readonly ReadScope[]) => Promise<void> | undefined;
}

/** Estimated memory for a response besides its body. The value is an estimate. */
const overheadBytes = 1024;

/** A body that is not in memory counts as this part of its length, since it takes room elsewhere. The value is an estimate. */
const storedShare = 1 / 64;

/** The reads of the HTTP API, in a `Memo` of their rendered responses. A blocking query is a request that rejects the present one. */
export class LiveQueries {
  readonly storeBody: MakeAnswer;
  readonly trees: SmallTrees;
  readonly #view: ReadView;
  readonly #memo: Memo<SharedAnswer>;
  readonly #pages: KeptPages;
  readonly #untilWhole: LiveQueriesOptions['untilWhole'];

  constructor({
    view,
    memoBytesMax,
    pagesBytesMax,
    storeBody,
    scheduler,
    wakeScheduler = scheduler,
    onDefect,
    untilWhole,
  }: LiveQueriesOptions) {
    this.#untilWhole = untilWhole;
    this.storeBody = storeBody;
    this.#view = view;
    this.#pages = new KeptPages(pagesBytesMax);
    this.trees = new SmallTrees(view, scheduler, onDefect);
    this.#memo = new Memo({
      scheduler: wakeScheduler,
      onDefect,
      sizeMax: memoBytesMax,
      sizeOf: ({ answer, stored }) =>
        overheadBytes + 2 * answer.body.length + (stored?.bytes ?? 0) * storedShare,
      counted: ({ stored }) => stored,
    });
  }

  get stats(): Readonly<Record<'entries' | 'waiting' | 'evaluations' | 'memoBytes', number>> {
    const { size, ...counts } = this.#memo.stats;
    return { ...counts, memoBytes: size };
  }

  /** Whether the response is in memory. If so, it is current, whenever it was evaluated. */
  hasResult(read: Read): boolean {
    return this.#memo.peek(read.key) !== undefined;
  }

  /** See `Memo.request`. `requestBytes`: a read refers to its request, whose URL and headers may take a megabyte. */
  request(
    read: Read,
    deliver: (result: SharedAnswer | Error) => void,
    accepts?: (shared: SharedAnswer) => boolean,
    requestBytes = 0,
  ): Waiter {
    const query: Query<SharedAnswer> = {
      key: read.key,
      // The URL is kept as it came, decoded, and in the key.
      size: 4 * requestBytes,
      evaluate: (dependencies, isAbandoned) => {
        const unfinished = !isAbandoned() && this.#untilWhole?.(readScopes(read));
        if (unfinished) return unfinished.then(() => query.evaluate(dependencies, isAbandoned));
        const answer = read.evaluate(this.#view, dependencies, this.#pages);
        return 'body' in answer ? { answer } : this.storeBody(answer, isAbandoned);
      },
    };
    return this.#memo.request(query, deliver, accepts);
  }

  /** Call it after each commit. */
  touch(topics: Iterable<string>): void {
    this.#pages.touch(topics);
    this.trees.touch(topics);
    this.#memo.touch(topics);
  }

  /** Drops all responses. Waiting clients get nothing. */
  close(): void {
    this.#memo.close();
    this.#pages.clear();
  }
}

/** Whether this response ends a blocking query that was sent with this index. */
export function endsWait(read: Read, { answer }: SharedAnswer, index: number | bigint): boolean {
  // oxlint-disable-next-line eqeqeq -- number and bigint indexes compare by value
  return read.wakesOn === 'difference' ? answer.index != index : answer.index > index;
}
