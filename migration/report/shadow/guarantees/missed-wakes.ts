import { createHash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { forEach, type Steps } from '../../../../src/kernel/steps.ts';
import type { NormalizedAnswer } from '../answers/normalize.ts';

/** The value is an estimate. */
const questionsMax = 5_000;

interface Seen {
  readonly fingerprint: string;
  readonly index: number;
  readonly readMs: number;
}

/**
 * Finds changes of a response that would not wake a blocking query. Such a query waits for an index above the one that its
 * client knows, so the index has to grow whenever the content changes.
 */
export class MissedWakes {
  readonly #seen = new LRUCache<string, Seen>({ max: questionsMax });

  /** Whether a change since the last response to this question was missed; undefined: nothing changed, or that response is newer. */
  *check(questionId: string, answer: NormalizedAnswer, readMs: number): Steps<boolean | undefined> {
    const fingerprint = yield* fingerprintOf(answer);
    const before = this.#seen.get(questionId);
    // Comparisons overtake each other.
    if (before !== undefined && readMs < before.readMs) return undefined;
    this.#seen.set(questionId, { fingerprint, index: answer.index, readMs });
    if (before === undefined || before.fingerprint === fingerprint) return undefined;
    return answer.index <= before.index;
  }
}

function* fingerprintOf({ status, entries }: NormalizedAnswer): Steps<string> {
  const hash = createHash('sha256').update(String(status));
  yield* forEach(entries, ([id, { content, flags, session, lockIndex }]) => {
    hash.update(JSON.stringify([id, content, flags, session, lockIndex]));
  });
  return hash.digest('base64');
}
