import type { ProxiedReply } from '../../../compat/http/interceptor.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { ownReply, unreachable } from '../../../compat/proxy/replies.ts';
import { jitterFraction, type UpstreamRequest } from '../../../compat/proxy/upstream-request.ts';
import { isNewer, pollOf, watchOf, type WatchQuestion } from './watch-question.ts';
import { queueKeyOf, type QueueKey } from './request-classes.ts';
import { WatchQueue } from './watch-queue.ts';

/** How one blocking query at Consul ended. */
export type PollOutcome =
  | {
      readonly kind: 'answer';
      readonly status: number;
      /** Undefined: the response has none. */
      readonly index: bigint | undefined;
      readonly reply: ProxiedReply;
    }
  /** The response is too long to be shared. */
  | { readonly kind: 'large'; readonly status: number; readonly index: bigint | undefined }
  | { readonly kind: 'failed'; readonly reply: ProxiedReply }
  /** Only the way in which it was sent has failed, and the next query takes another one. */
  | { readonly kind: 'again' };

export interface SharedWaitsOptions {
  readonly gateway: GatewayPort;
  /** How many blocking queries may wait at Consul at once, if there are this many watches. It may change at any time. */
  readonly slotsMax: (watches: number) => number;
  /**
   * Whether Consul must never have more queries than `slots`. It keeps a cancelled query until its wait is over. So none is
   * cancelled then, and half of the slots get only short waits, so that other watches can have them soon.
   */
  readonly isStrict: (slots: number) => boolean;
  readonly poll: (request: UpstreamRequest, signal: AbortSignal) => Promise<PollOutcome>;
  /** Forwards a request for one client. */
  readonly alone: (
    request: UpstreamRequest,
    signal: AbortSignal,
    queueKey: QueueKey,
  ) => Promise<ProxiedReply>;
}

interface Waiter {
  readonly index: bigint;
  readonly joinedMs: number;
  /** When its wait is over. */
  readonly dueMs: number;
  /** The same request, to be answered at once. */
  readonly unblocked: UpstreamRequest;
  readonly end: (reply: ProxiedReply | 'alone' | 'large') => void;
}

/** A blocking query that is under way. Times are monotonic milliseconds. */
interface Poll {
  readonly index: bigint;
  readonly startedMs: number;
  readonly waitMs: number;
  /** Other watches are waiting for a connection, so this query ends after its time slice. */
  readonly isTimeSliced: boolean;
  readonly control: AbortController;
}

/** All clients that wait for the same thing. */
interface Watch {
  readonly key: string;
  readonly question: WatchQuestion;
  /** That of its first client. */
  readonly queueKey: QueueKey;
  readonly waiters: Set<Waiter>;
  poll: Poll | undefined;
  /** The longest wait of its next query. */
  waitMsMax: number;
}

/** A response that arrives this soon after a client's request may have left Consul before that request. The value is an estimate. */
const underWayMs = 500;

/** With more watches than slots, each watch should get a time slice within this time. The value is an estimate. */
const roundMs = 4000;
/** The longest time slice, and the most slices that may begin in a second. Both are estimates. */
const sliceMsMax = 2000;
const slicesPerSecondMax = 200;

/** How late the end of a wait may arrive, beside what Consul adds: the time to Consul and back. The value is an estimate. */
const lateMs = 250;
const waitMsMin = 10;
/**
 * The longest query. Some versions of Consul cut responses after 30 s, and wait up to a sixteenth longer than they are asked to.
 */
const waitMsMax = 25_000;
/** Among this many watches, the first queries of new ones differ in length. A crowd that came together would repeat them together. */
const crowd = 100;

/**
 * Clients that ask Consul the same blocking query with the same token share one query at Consul. With more watches than
 * slots (connections or HTTP/2 streams), each watch gets a slot for a time slice, round-robin. No change is missed between two
 * slices: Consul compares indexes, and responds to the next query at once.
 */
export class SharedWaits {
  readonly #options: SharedWaitsOptions;
  readonly #watches = new Map<string, Watch>();
  readonly #queue = new WatchQueue<Watch>();
  /** The watches that have a slot. The oldest come first. */
  readonly #polling = new Set<Watch>();
  readonly #count: Readonly<Record<'polls' | 'slices' | 'shared' | 'alone', (by?: number) => void>>;
  /** Queries that nobody waits for, and that keep their slots. */
  readonly #abandoned = new Set<Poll>();
  #isStrict = false;
  #watchers = 0;
  #slots = 0;
  #sliceTimer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(options: SharedWaitsOptions) {
    this.#options = options;
    const { metrics } = options.gateway;
    this.#count = {
      polls: metrics.counter('proxy.watch_polls'),
      slices: metrics.counter('proxy.watch_turns'),
      shared: metrics.counter('proxy.watch_answers', { how: 'shared' }),
      alone: metrics.counter('proxy.watch_answers', { how: 'alone' }),
    };
    metrics.gauge('proxy.watchers', () => this.#watchers);
    metrics.gauge('proxy.watches', () => this.#watches.size);
    metrics.gauge('proxy.watches_queued', () => this.#queue.size);
  }

  get watchers(): number {
    return this.#watchers;
  }

  get watches(): number {
    return this.#watches.size;
  }

  /** Whether changes arrive late, because watches wait for a slot. */
  get takesTurns(): boolean {
    return this.#watches.size > this.#options.slotsMax(this.wanted) || this.#isRemoteFull;
  }

  /** How many slots the watches need. Those of other datacenters leave as many free as they take. */
  get wanted(): number {
    return this.#watches.size + this.#queue.remote;
  }

  get polling(): number {
    return this.#polling.size;
  }

  /** Undefined: the request does not wait for an index. */
  join(request: UpstreamRequest, signal: AbortSignal): Promise<ProxiedReply> | undefined {
    const asked = watchOf(request);
    if (asked === undefined || this.#closed) return undefined;
    const { key, question, index, waitMs, unblocked } = asked;
    const { gateway, alone } = this.#options;
    // Without its index, the monitor of a semaphore would pass for a list.
    const queueKey = queueKeyOf({ ...request, blocksMs: undefined }, gateway.datacenter);
    let watch = this.#watches.get(key);
    if (watch === undefined) {
      const { size } = this.#watches;
      const share = size < crowd ? 1 : 1 - (0.8 * (size % crowd)) / crowd;
      watch = {
        key,
        question,
        queueKey,
        waiters: new Set(),
        poll: undefined,
        waitMsMax: Math.round(share * waitMsMax),
      };
      this.#watches.set(key, watch);
    }
    const joined = watch;
    const joinedMs = gateway.clock.monoMs();
    const dueMs = joinedMs + waitMs;
    return new Promise((resolve) => {
      let timer: NodeJS.Timeout | undefined;
      const end = (reply: ProxiedReply | 'alone' | 'large' | 'gone'): void => {
        clearTimeout(timer);
        signal.removeEventListener('abort', gone);
        joined.waiters.delete(waiter);
        this.#watchers -= 1;
        if (joined.waiters.size === 0) this.#drop(joined);
        if (reply === 'gone') return resolve(ownReply(unreachable('nobody waits for it')));
        this.#count[typeof reply === 'string' ? 'alone' : 'shared']();
        // The monitor of a semaphore must not wait behind the watchers of large prefixes, which look alike.
        const own =
          reply === 'alone' && queueKey.list === 'monitor'
            ? { requestClass: queueKey.requestClass, client: queueKey.client }
            : queueKey;
        resolve(typeof reply === 'string' ? alone(unblocked, signal, own) : reply);
      };
      const gone = (): void => end('gone');
      const waiter: Waiter = { index, joinedMs, dueMs, unblocked, end };
      const over = (): void => {
        // The shared query at Consul ends at about the same time as the client's wait, so the client gets its response.
        const endsMs = joined.poll === undefined ? Infinity : latestEndMs(joined.poll);
        const latestMs = dueMs + waitMs / jitterFraction + lateMs;
        // After a stall of this process, that response may have arrived already and not been read yet.
        const leftMs = Math.max(lateMs, latestMs - gateway.clock.monoMs());
        if (endsMs < latestMs) timer = setTimeout(() => end('alone'), leftMs);
        else end('alone');
      };
      timer = setTimeout(over, waitMs);
      joined.waiters.add(waiter);
      this.#watchers += 1;
      if (signal.aborted) return gone();
      signal.addEventListener('abort', gone, { once: true });
      if (joined.poll === undefined) this.#queue.add(joined);
      // This client's index is below that of the running query, so the query restarts with the client's index.
      else if (isNewer(question, joined.poll.index, index)) this.#again(joined);
      this.#pump();
    });
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#sliceTimer);
    const reply = ownReply(unreachable('this gateway stops'));
    for (const watch of [...this.#watches.values()])
      for (const waiter of [...watch.waiters]) waiter.end(reply);
  }

  get #taken(): number {
    return this.#polling.size + this.#abandoned.size;
  }

  /** Slots are free, but the waiting watches are for datacenters that have their share. */
  get #isRemoteFull(): boolean {
    return this.#queue.size > 0 && this.#taken < this.#slots;
  }

  #drop(watch: Watch): void {
    this.#watches.delete(watch.key);
    this.#queue.delete(watch);
    this.#stop(watch);
    this.#pump();
  }

  #stop(watch: Watch): void {
    const { poll } = watch;
    watch.poll = undefined;
    this.#polling.delete(watch);
    if (poll === undefined) return;
    if (this.#isStrict && !this.#closed) return void this.#abandoned.add(poll);
    this.#queue.count(watch, -1);
    poll.control.abort();
  }

  #again(watch: Watch): void {
    this.#stop(watch);
    this.#queue.add(watch);
  }

  /** Gives free slots to the watches that wait for one. */
  #pump(): void {
    clearTimeout(this.#sliceTimer);
    if (this.#closed) return;
    this.#slots = this.#options.slotsMax(this.wanted);
    this.#isStrict = this.#options.isStrict(this.#slots);
    while (this.#taken < this.#slots) {
      const watch = this.#queue.take(this.#slots);
      if (watch === undefined) break;
      this.#begin(watch);
    }
    if (this.#queue.size > 0 && this.#canEndQueries()) this.#rotate();
  }

  /**
   * A cancelled query keeps its slot at Consul until its wait is over. So after the slots have become fewer, and among thousands of
   * queries, ending one gains nothing.
   */
  #canEndQueries(): boolean {
    return !this.#isStrict && this.#polling.size <= this.#slots && this.#sliceMs() <= waitMsMax;
  }

  /** Ends the oldest query whose time slice is over. If there is none, sets a timer for the end of the oldest slice. */
  #rotate(): void {
    const nowMs = this.#options.gateway.clock.monoMs();
    const sliceMs = this.#sliceMs();
    for (const watch of this.#polling) {
      const { poll } = watch;
      if (poll === undefined || poll.isTimeSliced || this.#queue.keepsSlot(watch, this.#slots)) continue;
      if (this.#isRemoteFull && watch.queueKey.requestClass !== 'remote') continue;
      const leftMs = poll.startedMs + sliceMs - nowMs;
      if (leftMs > 0) {
        this.#sliceTimer = setTimeout(() => this.#pump(), leftMs);
        return;
      }
      this.#again(watch);
      // Begins the watch that waits longest. The one that ended is now last in the queue.
      this.#pump();
      return;
    }
  }

  #sliceMs(): number {
    const slots = this.#slots;
    const rounds = Math.max(1, this.#watches.size / slots);
    return Math.max((slots * 1000) / slicesPerSecondMax, Math.min(sliceMsMax, roundMs / rounds));
  }

  #begin(watch: Watch): void {
    const startedMs = this.#options.gateway.clock.monoMs();
    let index: bigint | undefined;
    let dueMs = 0;
    for (const waiter of watch.waiters) {
      if (index === undefined || isNewer(watch.question, index, waiter.index)) index = waiter.index;
      if (waiter.dueMs > dueMs) dueMs = waiter.dueMs;
    }
    if (index === undefined) return;
    this.#queue.count(watch, 1);
    const isRemote = watch.queueKey.requestClass === 'remote';
    const crowded =
      this.#queue.size > 0 &&
      (isRemote ? this.wanted : this.#watches.size) > this.#slots &&
      !this.#queue.keepsSlot(watch, this.#slots);
    const wantedMs = Math.min(watch.waitMsMax, Math.max(waitMsMin, Math.ceil(dueMs - startedMs)));
    watch.waitMsMax = waitMsMax;
    const isShort = crowded || (this.#isStrict && (isRemote ? 4 : 2) * (this.#taken + 1) > this.#slots);
    const waitMs = isShort ? Math.min(wantedMs, Math.round(this.#sliceMs())) : wantedMs;
    const control = new AbortController();
    const poll: Poll = { index, startedMs, waitMs, isTimeSliced: crowded, control };
    watch.poll = poll;
    this.#polling.add(watch);
    this.#count.polls();
    if (crowded) this.#count.slices();
    const request = pollOf(watch.question, index, waitMs);
    void this.#options
      .poll(request, control.signal)
      .catch((error: unknown): PollOutcome => ({
        kind: 'failed',
        reply: ownReply(unreachable(errorText(error))),
      }))
      .then((outcome) => this.#ended(watch, poll, outcome));
  }

  #ended(watch: Watch, poll: Poll, outcome: PollOutcome): void {
    if (!poll.control.signal.aborted) this.#queue.count(watch, -1);
    if (this.#abandoned.delete(poll)) this.#pump();
    if (watch.poll !== poll) return;
    watch.poll = undefined;
    this.#polling.delete(watch);
    // The watch is queued first, because it is removed from the queue when its last client ends below.
    this.#queue.add(watch);
    const nowMs = this.#options.gateway.clock.monoMs();
    for (const waiter of [...watch.waiters]) {
      if (outcome.kind === 'again') break;
      if (outcome.kind === 'failed') waiter.end(outcome.reply);
      else if (isAnswer(watch.question, poll, outcome, waiter, nowMs)) {
        waiter.end(outcome.kind === 'large' ? 'large' : outcome.reply);
      }
    }
    this.#pump();
  }
}

/** When a query is answered at the latest, if nothing is wrong. */
function latestEndMs({ startedMs, waitMs }: Poll): number {
  return startedMs + waitMs * (1 + 1 / jitterFraction);
}

/** Whether Consul's response to the query is also valid for this client. */
function isAnswer(
  question: WatchQuestion,
  poll: Poll,
  { status, index }: Exclude<PollOutcome, { readonly kind: 'failed' | 'again' }>,
  waiter: Waiter,
  nowMs: number,
): boolean {
  if (index === undefined || (status !== 200 && status !== 404)) return true;
  // The response may have left Consul before the client's request, and lack what this client wrote before it.
  const isFresh =
    waiter.joinedMs <= poll.startedMs ||
    question.reads === 'stale' ||
    (question.reads === 'default' && nowMs - waiter.joinedMs >= underWayMs);
  if (!isFresh) return false;
  if (isNewer(question, index, waiter.index) || waiter.dueMs <= nowMs) return true;
  // Consul ended the query early without a change, because a snapshot was restored or a server is stopping. All clients get that
  // response.
  return nowMs - poll.startedMs < poll.waitMs && !isNewer(question, index, poll.index);
}
