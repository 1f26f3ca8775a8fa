import { atOnce, type Steps } from '../../src/kernel/steps.ts';

/** Runs work in a later round of the event loop. */
export type InTurn = (work: () => void) => Promise<void>;

/**
 * Does the first steps now, and the others some at a time. A promise only if there are others. Without `inTurn`: all now.
 * The default of `stepsPerTurn` takes a millisecond or two where each step reads a row, or answers a client.
 */
export function inTurns<T>(steps: Steps<T>, inTurn: InTurn | undefined, stepsPerTurn = 128): T | Promise<T> {
  if (inTurn === undefined) return atOnce(steps);
  let step = steps.next();
  const more = (count: number): void => {
    for (let left = count; left > 0 && step.done !== true; left--) step = steps.next();
  };
  const others = async (): Promise<T> => {
    while (step.done !== true) await inTurn(() => more(stepsPerTurn));
    return step.value;
  };
  more(stepsPerTurn - 1);
  return step.done === true ? step.value : others();
}

/** One step for each item. */
export function* each<T>(items: Iterable<T>, use: (item: T) => void): Steps<void> {
  for (const item of items) yield use(item);
}
