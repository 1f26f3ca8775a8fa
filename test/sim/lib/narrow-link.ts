import type { EventQueue } from './event-queue.ts';

/** A router drops the packets that would wait for longer. TCP keeps half of that queue full. */
const queueMsMax = 100;
/** A connection sends for so long before the next one has its turn. */
const turnMs = 10;

interface Unsent {
  bytes: number;
  readonly crossed: () => void;
}

/**
 * One direction of a link between regions, with a rate and a bounded queue. Packets take what they can, and the connections share
 * the rest evenly, as TCP's congestion control makes them do.
 */
export class NarrowLink {
  readonly #queue: EventQueue;
  readonly #bytesPerMs: () => number;
  /** The messages in each connection's buffers, in the order of the connections' turns. */
  readonly #unsent = new Map<{ readonly broken: boolean }, Unsent[]>();
  #busyUntilMs = 0;

  constructor(queue: EventQueue, bytesPerMs: () => number) {
    this.#queue = queue;
    this.#bytesPerMs = bytesPerMs;
  }

  get isIdle(): boolean {
    return this.#unsent.size === 0 && this.#busyUntilMs < this.#queue.nowMs;
  }

  /** How long a packet takes to pass the queue. Undefined: it is dropped. */
  packet(bytes: number): number | undefined {
    return this.#busyUntilMs - this.#queue.nowMs > queueMsMax ? undefined : this.#enqueue(bytes);
  }

  /** Calls `crossed` when the message's last byte has passed the queue, or its connection has broken. */
  stream(connection: { readonly broken: boolean }, bytes: number, crossed: () => void): void {
    const isSending = this.#unsent.size > 0;
    if (!this.#unsent.has(connection)) this.#unsent.set(connection, []);
    this.#unsent.get(connection)?.push({ bytes, crossed });
    if (!isSending) this.#send();
  }

  #enqueue(bytes: number): number {
    const { nowMs } = this.#queue;
    this.#busyUntilMs = Math.max(this.#busyUntilMs, nowMs) + bytes / this.#bytesPerMs();
    return this.#busyUntilMs - nowMs;
  }

  #send(): void {
    for (const [connection, messages] of this.#unsent) {
      if (this.#busyUntilMs - this.#queue.nowMs > queueMsMax / 2)
        return this.#queue.after(turnMs, () => this.#send());
      for (let room = turnMs * this.#bytesPerMs(); room > 0 && messages[0] !== undefined;) {
        const [message] = messages;
        if (connection.broken) message.bytes = 0;
        const bytes = Math.min(message.bytes, room);
        this.#enqueue(bytes);
        [message.bytes, room] = [message.bytes - bytes, room - bytes];
        if (message.bytes > 0) break;
        messages.shift();
        this.#queue.at(this.#busyUntilMs, message.crossed);
      }
      this.#unsent.delete(connection);
      if (messages.length > 0) this.#unsent.set(connection, messages);
    }
  }
}
