import type { Server } from './server.ts';
import type { Seat } from './slot.ts';
import { heartbeatMs, leaderlessMsMax } from './timing.ts';

interface Question {
  /** Answered by a question with this id or a later one. */
  readonly id: number;
  readonly askedMs: number;
  readonly done: (head: number | undefined) => void;
}

/** Asks the leader how far it has merged. All who ask within one commit share a message. */
export class HeadQuestions {
  readonly #server: Server;
  #waiting: Question[] = [];
  /** The id of the last message. It begins at random, so that a reply to an earlier run of the process fits no question. */
  #id: number;
  #repeatMs = 0;

  constructor(server: Server, random: () => number) {
    this.#server = server;
    this.#id = Math.floor(random() * 2 ** 48);
  }

  ask(done: Question['done']): void {
    this.#waiting.push({ id: this.#id + 1, askedMs: this.#server.clock.ms, done });
    this.#repeatMs = 0;
  }

  told(id: number, head: number): void {
    if (id <= this.#id) this.#answer((question) => question.id <= id, head);
  }

  answerAll(head: number | undefined): void {
    this.#answer(() => true, head);
  }

  /** `leader`: another server that is known to lead. */
  advance(leader: Seat | undefined): void {
    const { ms } = this.#server.clock;
    const waitMs = leaderlessMsMax * this.#server.patience.factor;
    this.#answer(({ askedMs }) => ms - askedMs >= waitMs, undefined);
    if (leader === undefined || this.#waiting.length === 0 || ms < this.#repeatMs) return;
    this.#repeatMs = ms + heartbeatMs;
    this.#server.send(leader, { kind: 'head-ask', id: ++this.#id }, true);
  }

  #answer(isAnswered: (question: Question) => boolean, head: number | undefined): void {
    if (this.#waiting.length === 0) return;
    const answered = this.#waiting.filter(isAnswered);
    this.#waiting = this.#waiting.slice(answered.length);
    for (const { done } of answered) done(head);
  }
}
