import type { MigrationKind } from '../../../src/state/migration/phases.ts';
import type { SweepResult } from '../compare/sweep.ts';
import type { Evidence } from '../evidence/evidence.ts';
import type { DifferenceRef } from '../evidence/lasting-differences.ts';
import type { ClientRef, LastingDifference } from '../evidence/snapshot.ts';
import { firstSegment, type Redactor } from '../rules/redactor.ts';
import { isEntryId, type Differences, type AnswerComparison } from './answers/compare-answers.ts';
import { keyQuestion, plainQuestion, type Question } from './answers/question.ts';
import type { BackgroundQueue } from './load/background-queue.ts';
import type { Clock } from '../../../src/kernel/clock.ts';

export interface DifferenceWatchOptions {
  readonly evidence: Evidence;
  readonly redactor: Redactor;
  readonly queue: BackgroundQueue;
  readonly clock: Clock;
  readonly ownToken: () => string;
  /** Compares both sides without counting it. Undefined: a side did not respond. */
  readonly look: (question: Question) => Promise<AnswerComparison | undefined>;
  readonly isCompared: (question: Question) => boolean;
  /** When the window of a rule was last restarted. */
  readonly restartedMs: (rule: Rule) => number;
  readonly onFound: (question: Question) => void;
}

interface Watched {
  readonly rule: Rule;
  /** Wall clock of the last read or comparison that has found it. */
  foundMs: number;
  readonly difference: DifferenceRef;
  readonly question: Question;
  /** The entry of the response that differs. Undefined: the response differs as a whole. */
  readonly entryId: string | undefined;
  /** By `monoMs`, as is `untilMs`. */
  dueMs: number;
  readonly untilMs: number;
}

type Rule = { readonly of: MigrationKind; readonly prefix: string };

/** Entries of one list that are recorded. */
const entriesMax = 64;
const watchedMax = 256;
const everyMs = 5_000;
/** The end of a difference in access can be seen only with the client's token. So the token is kept in memory for this long. */
const tokenKeptMs = 600_000;

/**
 * Records which entries differ lastingly, and looks at them again until they are equal, so that a report can say when.
 *
 * Only a difference of the data outlasts a restart of the window. A difference that came from a client's parameters or token counts again
 * when a client repeats that read.
 */
export class DifferenceWatch {
  readonly #options: DifferenceWatchOptions;
  /** In the order in which they are due. */
  readonly #watched = new Map<string, Watched>();

  constructor(options: DifferenceWatchOptions) {
    this.#options = options;
  }

  /** A response that was first read at `atMs` differed through all re-checks. `client`: left out for a probe. */
  found(rule: Rule, question: Question, entries: Differences, atMs: number, client?: ClientRef): void {
    this.#options.onFound(question);
    const ownToken = this.#options.ownToken();
    for (const [id, { kind }] of [...entries].slice(0, entriesMax)) {
      const entryId = isEntryId(id) ? id : undefined;
      const name = nameOf(question, entryId);
      const difference = { of: rule.of, name, kind };
      this.#record(rule, difference, client === undefined ? 'probe' : 'read', atMs, client);
      // One key of a list is cheaper to read than the list.
      const alone =
        entryId !== undefined && question.form === 'kv-entries' ? keyQuestion(name, ownToken) : undefined;
      const again =
        kind === 'access' && client !== undefined ? question : (alone ?? { ...question, token: ownToken });
      this.#watch({ rule, difference, entryId, foundMs: atMs }, again);
    }
  }

  /** A comparison of everything under a rule, begun at `atMs`, has ended. */
  swept(rule: Rule, { tally }: SweepResult, atMs: number): void {
    for (const { outcome, entry, key, difference: found } of tally.samples()) {
      if (outcome !== 'persistent') continue;
      const difference = { of: rule.of, name: rule.of === 'kv' ? key : `${entry}/${key}`, kind: found.kind };
      this.#record(rule, difference, 'sweep', atMs);
      this.#watch(
        { rule, difference, entryId: key, foundMs: atMs },
        rule.of === 'kv' ? keyQuestion(key, this.#options.ownToken()) : undefined,
      );
    }
  }

  /** Makes one look at most, and only while no comparison of a client's read waits. Called a few times a second. */
  tick(): void {
    const { queue, clock } = this.#options;
    const [next] = this.#watched;
    if (next === undefined || next[1].dueMs > clock.monoMs() || queue.waiting > 0) return;
    const [id, watched] = next;
    watched.dueMs = clock.monoMs() + everyMs;
    this.#watched.delete(id);
    this.#watched.set(id, watched);
    queue.offer(() => this.#look(id, watched).catch(() => undefined));
  }

  async #look(id: string, { rule, foundMs, difference, question, entryId, untilMs }: Watched): Promise<void> {
    const { evidence, clock, look, isCompared, ownToken, restartedMs } = this.#options;
    const isOfOldWindow = foundMs < restartedMs(rule);
    const isOfData = entryId !== undefined && difference.kind !== 'access';
    // Only a question with the own token has no end, and a reload may have replaced that token.
    const token = untilMs === Infinity ? ownToken() : question.token;
    const atMs = clock.fleetMs();
    const state =
      clock.monoMs() > untilMs || !isCompared(question) || (isOfOldWindow && !isOfData)
        ? 'unknown'
        : stateOf(await look({ ...(isOfOldWindow ? plainQuestion(question) : question), token }), entryId);
    if (state === undefined) return;
    evidence.lookedAgain(difference, state, atMs);
    if (state !== 'ongoing') this.#watched.delete(id);
  }

  #record(
    { prefix }: Rule,
    difference: DifferenceRef,
    foundBy: LastingDifference['foundBy'],
    atMs: number,
    client?: ClientRef,
  ): void {
    const { evidence, redactor } = this.#options;
    const { of, name } = difference;
    const key = redactor.key(of, name, firstSegment(name));
    evidence.differed({
      ...difference,
      prefix,
      key,
      foundBy,
      beganMs: atMs,
      seenMs: atMs,
      ...(client && { client }),
    });
  }

  #watch(found: Omit<Watched, 'question' | 'dueMs' | 'untilMs'>, question: Question | undefined): void {
    const { difference, foundMs } = found;
    const { evidence, clock, ownToken } = this.#options;
    const id = `${difference.of} ${difference.kind} ${difference.name}`;
    const nowMs = clock.monoMs();
    const known = this.#watched.get(id);
    if (known !== undefined) {
      known.foundMs = Math.max(known.foundMs, foundMs);
      return;
    }
    if (question === undefined || this.#watched.size >= watchedMax) {
      evidence.lookedAgain(difference, 'unknown', clock.fleetMs());
      return;
    }
    const untilMs = question.token === ownToken() ? Infinity : nowMs + tokenKeptMs;
    this.#watched.set(id, { ...found, question, dueMs: nowMs + everyMs, untilMs });
  }
}

/** The key; in the catalog the endpoint and the entry of its response. */
function nameOf({ of, subject }: Question, entryId: string | undefined): string {
  if (entryId === undefined) return subject;
  return of === 'kv' ? entryId : `${subject} ${entryId}`;
}

/** Undefined: the look tells nothing. */
function stateOf(
  verdict: AnswerComparison | undefined,
  entryId: string | undefined,
): 'ongoing' | 'ended' | undefined {
  if (verdict === undefined || verdict.kind === 'undecided') return undefined;
  return verdict.kind === 'differs' && (entryId === undefined || verdict.entries.has(entryId))
    ? 'ongoing'
    : 'ended';
}
