import type { Instant } from '../../kernel/instant.ts';
import { suffixOfIndex } from '../../kernel/stamp.ts';
import { getKv } from '../../state/kv/kv.ts';
import type { ReadView } from '../../state/store.ts';
import { sameEndpoint, type Endpoint } from '../../wire/endpoint.ts';
import type { Groups } from '../groups/groups.ts';
import type { KeyIndex, RpcMessage, StampsAsk, StampsTell } from './rpc-messages.ts';

/** How long a server is awaited whose index suffix is in none of the indexes. It may have assigned one before it had that index suffix. */
const otherServerMsMax = 500;

export interface IndexQuestionsOptions {
  readonly view: ReadView;
  readonly groups: Pick<Groups, 'fellowServers' | 'responseMsMax'>;
  /** No question waits longer. */
  readonly ownerWaitMs: number;
  /** Above the ids of earlier runs, whose responses may still come. */
  readonly firstId: number;
  readonly send: (to: Endpoint, message: RpcMessage) => void;
}

interface Question {
  readonly indexes: readonly KeyIndex[];
  /** In the order of `indexes`; 0 where none is known. */
  readonly stamps: number[];
  /** The servers that have not responded. */
  awaited: readonly { readonly endpoint: Endpoint; readonly untilMs: number }[];
  readonly done: (stampOf: (key: string, index: bigint) => bigint | undefined, now: Instant) => void;
}

/**
 * Finds the versions behind indexes that other servers have shown. Behind a load balancer, a client reads at one server of a
 * group and sends `?cas=` to another. A fresh index, which is an odd number, has a meaning only at the server that assigned it.
 *
 * Without that server's response the condition fails. That is safe, but wrong if the index was current. So the server that the
 * index names by its index suffix is awaited as long as it may only be slow, while the silence of any other server delays little.
 */
export class IndexQuestions {
  readonly #options: IndexQuestionsOptions;
  readonly #questions = new Map<number, Question>();
  #nextId: number;

  constructor(options: IndexQuestionsOptions) {
    this.#options = options;
    this.#nextId = options.firstId;
  }

  get nextMs(): number {
    let next = Infinity;
    for (const question of this.#questions.values()) next = Math.min(next, dueMsOf(question));
    return next;
  }

  ask(indexes: readonly KeyIndex[], now: Instant, done: Question['done']): void {
    const { groups, ownerWaitMs, send } = this.#options;
    const named = new Set(indexes.map(({ index }) => suffixOfIndex(index)));
    const awaited = groups.fellowServers().map(({ endpoint, indexSuffix }) => ({
      endpoint,
      untilMs:
        now.monoMs + Math.min(named.has(indexSuffix) ? groups.responseMsMax : otherServerMsMax, ownerWaitMs),
    }));
    if (awaited.length === 0) return done(() => undefined, now);
    const id = this.#nextId++;
    this.#questions.set(id, { indexes, stamps: indexes.map(() => 0), awaited, done });
    for (const { endpoint } of awaited) send(endpoint, { kind: 'stamps-ask', id, indexes });
  }

  receive(from: Endpoint, message: StampsAsk | StampsTell, now: Instant): void {
    const { id } = message;
    if (message.kind === 'stamps-ask') {
      const stamps = message.indexes.map(({ key, index }) => {
        const row = getKv(this.#options.view, key);
        return row?.modifyIndex === index ? row.stamp : 0;
      });
      return this.#options.send(from, { kind: 'stamps-tell', id, stamps });
    }
    const question = this.#questions.get(id);
    if (question === undefined) return;
    question.stamps.forEach((stamp, i) => (question.stamps[i] = stamp || (message.stamps[i] ?? 0)));
    question.awaited = question.awaited.filter(({ endpoint }) => !sameEndpoint(endpoint, from));
    if (now.monoMs >= dueMsOf(question) || !question.stamps.includes(0)) this.#end(id, question, now);
  }

  tick(now: Instant): void {
    for (const [id, question] of this.#questions)
      if (now.monoMs >= dueMsOf(question)) this.#end(id, question, now);
  }

  #end(id: number, { indexes, stamps, done }: Question, now: Instant): void {
    this.#questions.delete(id);
    done((key, index) => {
      const stamp = stamps[indexes.findIndex((each) => each.key === key && BigInt(each.index) === index)];
      return stamp ? BigInt(stamp) : undefined;
    }, now);
  }
}

function dueMsOf({ awaited }: Question): number {
  return Math.max(...awaited.map(({ untilMs }) => untilMs));
}
