import type { Instant } from '../../kernel/instant.ts';
import { Kind } from '../../state/kinds.ts';
import type { ReadView } from '../../state/store.ts';
import type { Confirmation } from '../requests/confirmation.ts';
import { startingText } from '../startup/startup-check.ts';

export interface SessionSearchOptions {
  readonly view: ReadView;
  readonly ownerWaitMs: number;
  readonly isStarting: () => boolean;
  /** Calls `done` once this replica has all that the other gateways had logged, or with the reason why that is not known. */
  readonly catchUp: (now: Instant, done: (result: Confirmation) => void) => void;
}

interface Search {
  readonly id: string;
  readonly dueMs: number;
  readonly done: (result: Confirmation, now: Instant) => void;
  /** Set once a round has begun after the search. Its result is set when it has ended. */
  round?: Round;
}

interface Round {
  result?: Confirmation;
}

/** How many searches may wait. Further ones are refused. */
const searchesMax = 10_000;

/**
 * Tells a session that has not arrived at this gateway from one that does not exist. Any gateway may have created it a moment ago, and
 * clients take "not found" as final.
 *
 * A search ends when the session or its tombstone has arrived, or when all other gateways have confirmed that nothing is missing.
 * Searches share these rounds of questions, one at a time.
 */
export class SessionSearch {
  readonly #options: SessionSearchOptions;
  #searches: Search[] = [];
  #round: Round | undefined;

  constructor(options: SessionSearchOptions) {
    this.#options = options;
  }

  /** When `check` must be called at the latest. */
  get nextMs(): number {
    return this.#searches[0]?.dueMs ?? Infinity;
  }

  /** Whether this replica has the session, or knows that it has ended. */
  knows(id: string): boolean {
    return this.#options.view.get(Kind.session, id) !== undefined;
  }

  /** Calls `done` in a later `check`. If it is confirmed, what this replica says of the session is true. */
  find(id: string, now: Instant, done: Search['done']): void {
    if (this.#searches.length >= searchesMax) done(undecided(id, 'too many requests wait for sessions'), now);
    else this.#searches.push({ id, dueMs: now.monoMs + this.#options.ownerWaitMs, done });
  }

  /** To be called after each batch. */
  check(now: Instant): void {
    if (this.#searches.length === 0) return;
    const isStarting = this.#options.isStarting();
    if (!isStarting) this.#beginRound(now);
    const searches = this.#searches;
    this.#searches = [];
    for (const search of searches) {
      const { id, round, dueMs, done } = search;
      const result: Confirmation | undefined =
        !isStarting && this.knows(id) ? { kind: 'confirmed' } : round?.result;
      if (result?.kind === 'confirmed') done(result, now);
      else if (result !== undefined)
        done(undecided(id, result.owner === '' ? result.reason : `${result.owner}: ${result.reason}`), now);
      else if (now.monoMs < dueMs) this.#searches.push(search);
      else done(undecided(id, isStarting ? startingText : 'a gateway did not answer in time'), now);
    }
  }

  #beginRound(now: Instant): void {
    if (this.#round !== undefined && this.#round.result === undefined) return;
    const waiting = this.#searches.filter(({ id, round }) => round === undefined && !this.knows(id));
    if (waiting.length === 0) return;
    const round: Round = (this.#round = {});
    for (const search of waiting) search.round = round;
    this.#options.catchUp(now, (result) => (round.result = result));
  }
}

function undecided(id: string, why: string): Confirmation {
  const reason = `it is not known whether the session exists; ${why}`;
  return { kind: 'unconfirmed', zone: `session ${id}`, owner: '', reason };
}
