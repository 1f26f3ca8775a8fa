import type { OriginId } from '../crdt/log-entry.ts';
import { TokenBucket } from '../kernel/token-bucket.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import type { Channel } from '../wire/channel.ts';
import type { ReplicationMessage } from './messages.ts';

/** What a message is sent for. Each class has a budget of its own, so that repairs never delay new writes. */
export type TrafficClass = 'write' | 'repair' | 'resync';

/**
 * What the caller of replication must do once the step is on disk.
 * - `send`: send a message over that channel; `bulk` messages may wait behind others;
 * - `behind`: peers know more of this gateway's log than its database does, or know other entries under its seqs. The
 *   database is a restored backup: go on under a new origin before anything else is logged.
 */
export type ReplicationEffect =
  | {
      readonly kind: 'send';
      readonly to: Endpoint;
      readonly channel: Channel;
      readonly bulk: boolean;
      readonly message: ReplicationMessage;
    }
  | { readonly kind: 'behind'; readonly ownOrigin: OriginId; readonly head: number };

export type SendEffect = Extract<ReplicationEffect, { kind: 'send' }>;

/** What waits in the queue of a traffic class, and how many messages it ever dropped. */
export interface QueueLength {
  readonly messages: number;
  readonly bytes: number;
  readonly dropped: number;
}

interface Queued {
  readonly effect: SendEffect;
  readonly bytes: number;
}

/** The messages of one traffic class that wait for their budget, oldest first. */
interface Queue {
  readonly budget: TokenBucket;
  waiting: Queued[];
  bytes: number;
  dropped: number;
}

const trafficClasses = ['write', 'repair', 'resync'] as const;

/** Bytes per second, and the burst in bytes. Generous for what a gateway does, small for a network. The values are estimates. */
const limits: Readonly<Record<TrafficClass, readonly [perSecond: number, burst: number]>> = {
  write: [32 << 20, 8 << 20],
  repair: [8 << 20, 2 << 20],
  resync: [32 << 20, 4 << 20],
};
const queueBytesMax = 8 << 20;

/**
 * The effects of the present step, and a bounded queue per traffic class of messages that wait for their budget. A full
 * queue drops its oldest message: the receiver finds the gap and asks again.
 */
export class Outbox {
  readonly #queues: Readonly<Record<TrafficClass, Queue>>;
  #effects: ReplicationEffect[] = [];

  constructor(nowMs: number) {
    const empty = (of: TrafficClass): Queue => {
      const [perSecond, burst] = limits[of];
      return { budget: new TokenBucket(perSecond, burst, nowMs), waiting: [], bytes: 0, dropped: 0 };
    };
    this.#queues = { write: empty('write'), repair: empty('repair'), resync: empty('resync') };
  }

  send(trafficClass: TrafficClass, effect: SendEffect, bytes: number, nowMs: number): void {
    const queue = this.#queues[trafficClass];
    if (queue.waiting.length === 0 && queue.budget.tryTake(bytes, nowMs)) {
      this.#effects.push(effect);
      return;
    }
    queue.waiting.push({ effect, bytes });
    queue.bytes += bytes;
    while (queue.bytes > queueBytesMax && queue.waiting.length > 1) {
      queue.bytes -= (queue.waiting.shift() as Queued).bytes;
      queue.dropped += 1;
    }
  }

  /** Sends a small message that is not worth a budget: an acknowledgement or a question. */
  sendNow(to: Endpoint, channel: Channel, message: ReplicationMessage): void {
    this.#effects.push({ kind: 'send', to, channel, bulk: false, message });
  }

  push(effect: ReplicationEffect): void {
    this.#effects.push(effect);
  }

  /** Sends the waiting messages that the budgets allow by now. */
  flush(nowMs: number): void {
    for (const trafficClass of trafficClasses) {
      const queue = this.#queues[trafficClass];
      let sent = 0;
      for (const { effect, bytes } of queue.waiting) {
        if (!queue.budget.tryTake(bytes, nowMs)) break;
        queue.bytes -= bytes;
        this.#effects.push(effect);
        sent += 1;
      }
      if (sent > 0) queue.waiting = queue.waiting.slice(sent);
    }
  }

  /** When `flush` can send something. */
  get nextMs(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const trafficClass of trafficClasses) {
      const { waiting, budget } = this.#queues[trafficClass];
      const first = waiting[0];
      if (first !== undefined) next = Math.min(next, budget.readyMs(first.bytes));
    }
    return next;
  }

  /** How long a message sent now waits behind those in the queue. */
  delayMs(trafficClass: TrafficClass): number {
    return (this.#queues[trafficClass].bytes / limits[trafficClass][0]) * 1000;
  }

  queued(trafficClass: TrafficClass): QueueLength {
    const { waiting, bytes, dropped } = this.#queues[trafficClass];
    return { messages: waiting.length, bytes, dropped };
  }

  takeEffects(): readonly ReplicationEffect[] {
    if (this.#effects.length === 0) return none;
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }
}

const none: readonly ReplicationEffect[] = [];
