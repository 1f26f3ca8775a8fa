// Keeps the rounds of the event loop short, however many requests arrive.
//
// Node reads all ready sockets in each round, but accepts only one new connection. If 150 busy clients made each round last 50 ms,
// a renewal on a new connection would wait 45 s behind 900 others. So requests begin only while the round's slice lasts. The rest
// wait for later rounds, where their clients take turns. Signs of life have a slice and a queue of their own. So have blocking
// queries, of which one change brings thousands back at once.

import { FairQueue } from '../../../src/kernel/fair-queue.ts';
import { Slice, type EventLoop } from '../../../src/kernel/scheduler.ts';
import { clientKey } from '../../wire/client-key.ts';
import { nodeHeader } from '../../wire/http.ts';
import { signOfLife } from '../../wire/signs-of-life.ts';
import type { HttpRequest } from '../exchange.ts';

/** The count also bounds the work that a request causes in later rounds. */
const [sliceMs, sliceRequests] = [4, 256];

/** While connections keep arriving, up to so many rounds in a row only accept them. */
const acceptingRoundsMax = 32;

export class RequestTurns {
  readonly #signsOfLife: Lane;
  readonly #blocking: Lane;
  readonly #others: Lane;

  constructor(loop: EventLoop = { monoMs: () => performance.now(), defer: setImmediate }) {
    this.#signsOfLife = new Lane(loop);
    this.#blocking = new Lane(loop);
    this.#others = new Lane(loop);
  }

  /** To be called for each new connection, since more may be waiting behind it. */
  accepted(): void {
    this.#blocking.shouldYield = true;
    this.#others.shouldYield = true;
  }

  /** Calls `begin` now if this round has room, and otherwise in the client's turn. */
  run({ method = '', url = '', headers, socket }: HttpRequest, token: string, begin: () => void): void {
    const sign = signOfLife(method, url);
    const lane =
      sign !== undefined ? this.#signsOfLife : url.includes('index=') ? this.#blocking : this.#others;
    if (lane.tryEnter()) return begin();
    const client = clientKey(
      headers[nodeHeader],
      headers['x-forwarded-for'],
      socket.remoteAddress ?? '',
      token,
    );
    return lane.waiting.add(`${sign ?? method} ${client}`, begin);
  }
}

class Lane {
  readonly waiting = new FairQueue<() => void>();
  /** The waiting requests are asked to skip a round. */
  shouldYield = false;
  readonly #loop: EventLoop;
  /** Undefined while the lane is idle. Otherwise the end of the round is scheduled. */
  #slice: Slice | undefined;
  #skippedRounds = 0;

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
    const skips = this.shouldYield && this.#skippedRounds < acceptingRoundsMax;
    this.shouldYield = false;
    if (this.waiting.size === 0) return void (this.#slice = undefined);
    this.#skippedRounds = skips ? this.#skippedRounds + 1 : 0;
    if (!skips) this.#scheduleSlice();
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
