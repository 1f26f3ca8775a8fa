import type { Differences, AnswerComparison } from './answers/compare-answers.ts';
import { lookAgain, openDifference } from './answers/open-difference.ts';
import type { Question } from './answers/question.ts';
import { lastLookSinceMs } from '../rules/recheck.ts';
import { shadowLimits } from './limits.ts';
import type { Clock } from '../../../src/kernel/clock.ts';

export interface RepeatOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly recheckDelaysMs: readonly number[];
  readonly untilScanned: (sinceMs: number) => Promise<void>;
  /** Compares both sides without counting it. Undefined: a side did not respond. */
  readonly look: (question: Question) => Promise<AnswerComparison | undefined>;
  readonly onCompared: (question: Question) => void;
  /** `atMs`: wall clock of the first look. */
  readonly onLasting: (question: Question, entries: Differences, atMs: number) => void;
}

export interface Repeated {
  readonly repeated: number;
  readonly differed: number;
  /** Reads for which time ran out, a side did not respond, or the responses kept changing. */
  readonly undecided: number;
}

/** No further read is begun after this time. */
const repeatMsMax = 60_000;

/** Makes each read on both sides, one after the other. What differs is re-checked as a client's read would be. */
export async function repeatReads(questions: readonly Question[], options: RepeatOptions): Promise<Repeated> {
  const { clock, signal, look, onCompared } = options;
  const endMs = clock.monoMs() + repeatMsMax;
  const rechecks: Promise<void>[] = [];
  let [repeated, differed] = [0, 0];
  const decided = (question: Question): void => {
    repeated += 1;
    onCompared(question);
  };
  for (const question of questions) {
    if (signal.aborted || clock.monoMs() > endMs || rechecks.length >= shadowLimits.followedMax) break;
    const verdict = await look(question);
    if (verdict?.kind === 'matched' || verdict?.kind === 'ignored') decided(question);
    if (verdict?.kind !== 'differs') continue;
    rechecks.push(
      recheck(question, verdict, options).then((outcome) => {
        if (outcome !== 'indeterminate') decided(question);
        if (outcome === 'persistent') differed += 1;
      }),
    );
  }
  await Promise.all(rechecks);
  return { repeated, differed, undecided: questions.length - repeated };
}

async function recheck(
  question: Question,
  first: Extract<AnswerComparison, { kind: 'differs' }>,
  { clock, signal, recheckDelaysMs, untilScanned, look, onLasting }: RepeatOptions,
): Promise<'transient' | 'persistent' | 'indeterminate'> {
  const atMs = clock.fleetMs();
  let open = openDifference(first, clock.monoMs(), recheckDelaysMs);
  for (;;) {
    const sinceMs = lastLookSinceMs(open.recheck, recheckDelaysMs);
    if (sinceMs !== undefined) await untilScanned(sinceMs);
    await clock.sleep(Math.max(0, open.recheck.dueMs - clock.monoMs()), signal);
    const verdict = signal.aborted ? undefined : await look(question);
    if (verdict === undefined) return 'indeterminate';
    const { outcome, difference } = lookAgain(open, verdict, clock.monoMs(), recheckDelaysMs);
    if (outcome === 'persistent') onLasting(question, difference.entries, atMs);
    if (outcome !== 'again') return outcome;
    open = difference;
  }
}
