import type { Instant } from '../../kernel/instant.ts';
import { getKv } from '../../state/kv/kv.ts';
import type { ReadView } from '../../state/store.ts';
import type { Endpoint } from '../../wire/endpoint.ts';
import type { KeyIndex, RpcMessage, StampsAsk, StampsTell } from './rpc-messages.ts';

/** How long the other servers of a region may take. Without their answer the condition fails, which is safe. */
const answerMsMax = 500;

interface Question {
  readonly indexes: readonly KeyIndex[];
  /** In the order of `indexes`; 0 where none is known. */
  readonly stamps: number[];
  readonly dueMs: number;
  /** How many servers have not answered. */
  open: number;
  readonly done: (stampOf: (key: string, index: bigint) => bigint | undefined, now: Instant) => void;
}

/**
 * Finds the versions behind indexes that other servers have shown. Behind a load balancer, a client reads at one server of a
 * group and sends `?cas=` to another. A fresh index, which is an odd number, has a meaning only at the server that assigned it.
 */
export class IndexQuestions {
  readonly #view: ReadView;
  readonly #send: (to: Endpoint, message: RpcMessage) => void;
  readonly #questions = new Map<number, Question>();
  #nextId: number;

  /** `firstId`: above the ids of earlier runs, whose responses may still come. */
  constructor(view: ReadView, send: (to: Endpoint, message: RpcMessage) => void, firstId: number) {
    this.#view = view;
    this.#send = send;
    this.#nextId = firstId;
  }

  get nextMs(): number {
    const [first] = this.#questions.values();
    return first?.dueMs ?? Infinity;
  }

  ask(
    servers: readonly Endpoint[],
    indexes: readonly KeyIndex[],
    now: Instant,
    done: Question['done'],
  ): void {
    if (servers.length === 0 || indexes.length === 0) return done(() => undefined, now);
    const id = this.#nextId++;
    const dueMs = now.monoMs + answerMsMax;
    this.#questions.set(id, { indexes, stamps: indexes.map(() => 0), dueMs, open: servers.length, done });
    for (const server of servers) this.#send(server, { kind: 'stamps-ask', id, indexes });
  }

  receive(from: Endpoint, message: StampsAsk | StampsTell, now: Instant): void {
    const { id } = message;
    if (message.kind === 'stamps-ask') {
      const stamps = message.indexes.map(({ key, index }) => {
        const row = getKv(this.#view, key);
        return row?.modifyIndex === index ? row.stamp : 0;
      });
      return this.#send(from, { kind: 'stamps-tell', id, stamps });
    }
    const question = this.#questions.get(id);
    if (question === undefined) return;
    question.stamps.forEach((stamp, i) => (question.stamps[i] = stamp || (message.stamps[i] ?? 0)));
    question.open -= 1;
    if (question.open === 0 || !question.stamps.includes(0)) this.#end(id, question, now);
  }

  tick(now: Instant): void {
    for (const [id, question] of this.#questions) {
      if (now.monoMs < question.dueMs) return;
      this.#end(id, question, now);
    }
  }

  #end(id: number, { indexes, stamps, done }: Question, now: Instant): void {
    this.#questions.delete(id);
    done((key, index) => {
      const stamp = stamps[indexes.findIndex((each) => each.key === key && BigInt(each.index) === index)];
      return stamp ? BigInt(stamp) : undefined;
    }, now);
  }
}
