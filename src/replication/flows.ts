import type { EntryBody } from './message-parts.ts';
import { bodyBytes, packetBytes } from './sizes.ts';

/** A narrow link's queue has room for this many bytes, and repeating them costs little. */
const promptBytesMax = 16 << 10;
/** Urgent entries share the stream of requests, so fewer of them may be ahead of a request. */
const [bulkBytesMax, urgentBytesMax] = [1 << 20, 256 << 10];
/** A flow that delivers nothing for this long has stopped. Bulk entries may also wait behind the pages of a sync. */
const [bulkStallMs, urgentStallMs] = [10_000, 2000];

/**
 * How a message goes to another region.
 *
 * - `prompt`: at once, and again if its acknowledgement takes longer than a round trip;
 * - `queued`: over a stream. TCP paces it, so a late acknowledgement shows no loss.
 */
export type Pace = 'prompt' | 'queued';

/** The unacknowledged entries of one class on their way to one region. A burst in one flow takes no room from the others. */
export class Flow {
  readonly isUrgent: boolean;
  /** When the last queued message was acknowledged, and when that had been sent. */
  #delivered = { atMs: -Infinity, sentMs: -Infinity };
  readonly #bytes = { prompt: 0, queued: 0 };
  /** It was full, and takes nothing until its queue is empty. So the region gets few large gaps, and not many small ones. */
  #isClosed = false;

  constructor(isUrgent: boolean) {
    this.isUrgent = isUrgent;
  }

  /** Undefined: the writer outruns the link. The region fetches the entries later, at the link's pace. */
  admit(bytes: number): Pace | undefined {
    const { prompt, queued } = this.#bytes;
    const isFull = queued >= (this.isUrgent ? urgentBytesMax : bulkBytesMax);
    this.#isClosed = isFull || (this.#isClosed && queued > 0);
    if (this.#isClosed) return undefined;
    const pace = queued === 0 && prompt + bytes <= promptBytesMax ? 'prompt' : 'queued';
    this.#bytes[pace] += bytes;
    return pace;
  }

  /** A queued message was acknowledged. */
  delivered(sentMs: number, atMs: number): void {
    this.#delivered = { atMs, sentMs };
  }

  /** Whether a queued message may still be on its way: the stream delivers, and no later message has overtaken it. */
  mayDeliver(
    { sentAtMs, attempts }: { readonly sentAtMs: number; readonly attempts: number },
    nowMs: number,
  ): boolean {
    const { atMs, sentMs } = this.#delivered;
    return (
      sentMs <= sentAtMs &&
      nowMs - Math.max(atMs, sentAtMs) < attempts * (this.isUrgent ? urgentStallMs : bulkStallMs)
    );
  }

  /** A message was acknowledged, or given up. */
  release(pace: Pace, bytes: number): void {
    this.#bytes[pace] -= bytes;
  }
}

/** Consecutive entries of one flow. */
export interface Run {
  readonly name: string;
  readonly isUrgent: boolean;
  readonly entries: EntryBody[];
}

/** Each region has two flows for each class of entries: one for those that fit into a packet, and one for the others. */
export class Flows {
  readonly #classOf: (entry: EntryBody) => string;
  readonly #flows = new Map<string, Flow>();

  /** `classOf`: see `ReplicationOptions`. */
  constructor(classOf: (entry: EntryBody) => string) {
    this.#classOf = classOf;
  }

  runsOf(entries: readonly EntryBody[]): readonly Run[] {
    const runs: Run[] = [];
    for (const entry of entries) {
      const entryClass = this.#classOf(entry);
      const name = bodyBytes(entry) > packetBytes ? `large ${entryClass}` : entryClass;
      const last = runs.at(-1);
      if (last?.name === name) last.entries.push(entry);
      else runs.push({ name, isUrgent: entryClass !== '', entries: [entry] });
    }
    return runs;
  }

  to(region: string, { name, isUrgent }: Run): Flow {
    const key = `${name}/${region}`;
    const flow = this.#flows.get(key) ?? new Flow(isUrgent);
    this.#flows.set(key, flow);
    return flow;
  }
}
