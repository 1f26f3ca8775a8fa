import type { OriginId } from '../crdt/log-entry.ts';
import { must } from '../kernel/assert.ts';
import type { Input } from '../node/machine-port.ts';
import type { Message } from '../node/message.ts';
import type { EntryBody } from '../replication/message-parts.ts';
import type { DotsMessage } from '../replication/messages.ts';
import { bodyBytes, recordBytes } from '../replication/sizes.ts';
import { classOf } from '../state/entry-class.ts';

type Received = Extract<Input, { kind: 'received' }>;

/** A message that only keeps a copy up to date. */
interface Work {
  /** Names its queue: the log that it belongs to, or what it does in a sync. */
  readonly queue: string;
  /** About the bytes that it takes in memory, which also stand for the time to merge it. */
  readonly cost: number;
}

interface Queue {
  readonly waiting: { readonly input: Input; readonly cost: number }[];
  cost: number;
  /** It was full, and takes nothing until it is empty. So a log gets few large gaps, and not many small ones. */
  isClosed: boolean;
}

/** What a decoded record takes beyond its bytes on the wire. The value is an estimate. */
const recordCost = 200;
/** A request for entries makes this gateway read a page. */
const requestCost = 16 << 10;
/** How much may stand among the other inputs: about 128 small records of one queue, and twice that of all. */
const [promptCostMax, allPromptCostMax] = [32 << 10, 64 << 10];
/** Of the pages of a sync only a few entries may: a full page shows that the copy lags. */
const promptPagesCostMax = 8 << 10;
/**
 * A queue is served until its inputs have cost this much, which is its time slice. With one message in each, the small entries of
 * locks would wait for a large message each.
 */
const sliceCostMin = requestCost;
/** How much may wait in one queue, and in all. */
const [queueCostMax, allCostMax] = [4 << 20, 32 << 20];

/**
 * Keeps the writes of other owners from delaying probes, clients, and the log of this region's group.
 *
 * While the gateway keeps up, log entries stand among all other inputs, in their order. Entries that come faster wait here, and
 * the drive loop serves the queues round-robin in the time that is left. A full queue drops what comes, and a sync fetches that later.
 *
 * A log has a queue for each class of entries. So a revoked token, a grant or a session does not wait behind a burst of keys,
 * and is not dropped with it. Merging does not depend on the order of entries.
 */
export class CopyBacklog {
  readonly #isOfOwnGroup: (origin: OriginId) => boolean;
  /** In the order in which they are served. None is empty. */
  readonly #queues = new Map<string, Queue>();
  /** The work that stands among the other inputs, and its cost by queue. */
  readonly #prompt = new Map<Input, Work>();
  readonly #promptCosts = new Map<string, number>();
  #promptCost = 0;
  #cost = 0;
  /** What the first queue has had in its present slice. */
  #sliceCost = 0;
  #dropped = 0;

  constructor(isOfOwnGroup: (origin: OriginId) => boolean) {
    this.#isOfOwnGroup = isOfOwnGroup;
  }

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  /** How many messages wait, and how many were ever dropped. */
  get stats(): { readonly length: number; readonly dropped: number } {
    let length = 0;
    for (const { waiting } of this.#queues.values()) length += waiting.length;
    return { length, dropped: this.#dropped };
  }

  /** Keeps what has to wait, and gives the rest to `pass`. Call `stepped` with each of those once the machine has had it. */
  sort(input: Received, pass: (input: Input) => void): void {
    const works = input.messages.map((message) => this.#workOf(message));
    if (works.every((work) => work === undefined)) return pass(input);
    return input.messages.forEach((message, i) => {
      const [work, { body }] = [works[i], message];
      const single = input.messages.length === 1 ? input : { ...input, messages: [message] };
      if (work === undefined || this.#isPrompt(work, single)) pass(single);
      else if (body.kind === 'dots') this.#split(single, body, pass);
      else this.#keep(work, single);
    });
  }

  stepped(input: Input): void {
    const work = this.#prompt.get(input);
    if (work === undefined) return;
    this.#prompt.delete(input);
    this.#promptCost -= work.cost;
    const left = must(this.#promptCosts.get(work.queue)) - work.cost;
    if (left === 0) this.#promptCosts.delete(work.queue);
    else this.#promptCosts.set(work.queue, left);
  }

  /** The oldest input of the queue that is being served. */
  next(): Input | undefined {
    for (const [name, queue] of this.#queues) {
      const { input, cost } = must(queue.waiting.shift());
      queue.cost -= cost;
      this.#cost -= cost;
      this.#sliceCost += cost;
      if (queue.waiting.length > 0 && this.#sliceCost < sliceCostMin) return input;
      this.#sliceCost = 0;
      this.#queues.delete(name);
      if (queue.waiting.length > 0) this.#queues.set(name, queue);
      return input;
    }
    return undefined;
  }

  clear(): void {
    this.#queues.clear();
    this.#cost = 0;
  }

  /** Whether the work may stand among the other inputs. If so, it is counted as that. */
  #isPrompt(work: Work, input: Input): boolean {
    const before = this.#promptCosts.get(work.queue) ?? 0;
    const hasRoom =
      work.queue === pages
        ? before + work.cost <= promptPagesCostMax
        : before === 0 || (before < promptCostMax && this.#promptCost < allPromptCostMax);
    if (!hasRoom || this.#queues.has(work.queue)) return false;
    this.#prompt.set(input, work);
    this.#promptCosts.set(work.queue, before + work.cost);
    this.#promptCost += work.cost;
    return true;
  }

  /** The entries are acknowledged at once. Their sender would otherwise repeat them, and stop sending the urgent ones too. */
  #split(input: Received, body: DotsMessage, pass: (input: Input) => void): void {
    const part = (fields: Partial<DotsMessage>): Input => ({
      ...input,
      messages: [{ ...input.messages[0], family: 'replication', body: { ...body, ...fields } }],
    });
    if (body.tag !== 0) pass(part({ dots: [], context: [] }));
    const classes = body.dots.map(classOf);
    for (const name of new Set(classes)) {
      const dots = body.dots.filter((_, i) => classes[i] === name);
      const [work, some] = [{ queue: body.origin + name, cost: costOf(dots) }, part({ tag: 0, dots })];
      if (name !== keys && this.#isPrompt(work, some)) pass(some);
      else this.#keep(work, some);
    }
  }

  #keep({ queue: name, cost }: Work, input: Input): void {
    let queue = this.#queues.get(name);
    if (queue === undefined) this.#queues.set(name, (queue = { waiting: [], cost: 0, isClosed: false }));
    // When all are full, the long queues lose inputs in favour of the short ones.
    else if (queue.cost >= (this.#cost < allCostMax ? queueCostMax : allPromptCostMax)) queue.isClosed = true;
    if (queue.isClosed) this.#dropped += 1;
    else {
      queue.waiting.push({ input, cost });
      queue.cost += cost;
      this.#cost += cost;
    }
  }

  #workOf({ family, body }: Message): Work | undefined {
    if (family !== 'replication') return undefined;
    switch (body.kind) {
      case 'dots':
        return this.#isOfOwnGroup(body.origin)
          ? undefined
          : { queue: body.origin + keys, cost: costOf(body.dots) };
      case 'sync-page':
        if (body.groups.some(({ origin }) => this.#isOfOwnGroup(origin))) return undefined;
        return { queue: pages, cost: costOf(body.groups.flatMap(({ dots }) => dots)) };
      case 'state-page':
        return { queue: pages, cost: body.rows.reduce((sum, row) => sum + recordBytes(row) + recordCost, 1) };
      case 'want':
        return this.#isOfOwnGroup(body.origin) ? undefined : { queue: `for ${body.by}`, cost: requestCost };
      case 'sync-pull':
      case 'state-pull':
        return { queue: `for ${body.by}`, cost: requestCost };
      default:
        return undefined;
    }
  }
}

const pages = 'pages';

/** The class of ordinary keys. A message that is not split counts as that. */
const keys = '';

function costOf(entries: readonly EntryBody[]): number {
  return entries.reduce(
    (sum, entry) => sum + bodyBytes(entry) + recordCost * entry.records.length,
    recordCost,
  );
}
