// Keeps the rounds of the event loop short, however many requests arrive.
//
// Requests begin only while the round's slice lasts. The rest wait for later rounds, in a queue that is fair among clients.
// Priority requests have a slice and a queue of their own, and do not wait for new connections to be accepted. Blocking queries
// have their own too, since one change brings thousands back at once. So do the reads behind a host's DNS answers: a resolver gives
// up after a second or two, and a flood of them must not delay priority requests.

import { AcceptingLoop } from '../../../src/kernel/accepting-loop.ts';
import { FairQueue } from '../../../src/kernel/fair-queue.ts';
import { Slice, type EventLoop } from '../../../src/kernel/scheduler.ts';
import { acceptingLoop, nodeLoop } from '../../../src/runtime/scheduler.ts';
import { ownReadHeader } from '../../light/protocol.ts';
import { clientKey } from '../../wire/client-key.ts';
import { nodeHeader } from '../../wire/http.ts';
import { priorityOf } from '../../wire/priority-requests.ts';
import type { HttpRequest } from '../exchange.ts';

/** The count also bounds the work that a request causes in later rounds. */
const [sliceMs, sliceRequests] = [4, 256];
/** While connections arrive, the reads for DNS get one round in so many. */
const dnsRounds = 8;

export class RequestScheduler {
  readonly #accepting: readonly AcceptingLoop[];
  readonly #priority: SlicedQueue;
  readonly #blocking: SlicedQueue;
  readonly #dns: SlicedQueue;
  readonly #others: SlicedQueue;

  constructor(loop = nodeLoop, accepting = acceptingLoop) {
    const forDns = new AcceptingLoop(loop, dnsRounds);
    this.#accepting = [accepting, forDns];
    this.#priority = new SlicedQueue(loop);
    this.#blocking = new SlicedQueue(accepting);
    this.#dns = new SlicedQueue(forDns);
    this.#others = new SlicedQueue(accepting);
  }

  /** To be called for each new connection, since more may be waiting behind it. */
  accepted(): void {
    for (const each of this.#accepting) each.accepted();
  }

  /** Calls `begin` now if this round has room, and otherwise queues it. */
  run({ method = '', url = '', headers, socket }: HttpRequest, token: string, begin: () => void): void {
    const priority = priorityOf(method, url);
    const short = method === 'GET' && ownReadHeader in headers ? this.#dns : this.#others;
    const queue = priority !== undefined ? this.#priority : url.includes('index=') ? this.#blocking : short;
    if (queue.tryEnter()) return begin();
    const client = clientKey(
      headers[nodeHeader],
      headers['x-forwarded-for'],
      socket.remoteAddress ?? '',
      token,
    );
    return queue.waiting.add(`${priority ?? method} ${client}`, begin);
  }
}

class SlicedQueue {
  readonly waiting = new FairQueue<() => void>();
  readonly #loop: EventLoop;
  /** Undefined while the queue is idle. Otherwise the end of the round is scheduled. */
  #slice: Slice | undefined;

  constructor(loop: EventLoop) {
    this.#loop = loop;
  }

  tryEnter(): boolean {
    if (this.#slice !== undefined) return this.waiting.size === 0 && this.#slice.countStep();
    this.#slice = this.#newSlice();
    this.#loop.defer(this.#endRound);
    return true;
  }

  readonly #endRound = (): void => {
    if (this.waiting.size === 0) return void (this.#slice = undefined);
    this.#scheduleSlice();
    return this.#loop.defer(this.#endRound);
  };

  /** Each request gets a callback of its own, so that the promises which it settles count for the slice too. */
  #scheduleSlice(): void {
    let slice: Slice | undefined;
    const next = (): void => {
      if (slice?.isOver === true) return;
      slice ??= this.#newSlice();
      this.waiting.take()?.();
    };
    for (let left = Math.min(this.waiting.size, sliceRequests); left > 0; left--) this.#loop.defer(next);
  }

  #newSlice(): Slice {
    return new Slice(this.#loop.monoMs, sliceRequests, sliceMs);
  }
}
