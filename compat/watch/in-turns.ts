import { atOnce, type Steps } from '../../src/kernel/steps.ts';
import type { InTurn } from './wake-in-turns.ts';

/** So many steps of one row take a millisecond or two. */
const stepsPerTurn = 128;

/** Does the first steps now, and the others some at a time. A promise only if there are others. Without `inTurn`: all now. */
export function inTurns<T>(steps: Steps<T>, inTurn: InTurn | undefined): T | Promise<T> {
  let step = steps.next();
  const some = (): void => {
    for (let left = stepsPerTurn; left > 0 && step.done !== true; left--) step = steps.next();
  };
  if (inTurn === undefined) return step.done === true ? step.value : atOnce(steps);
  const others = async (): Promise<T> => {
    while (step.done !== true) await inTurn(some);
    return step.value;
  };
  some();
  return step.done === true ? step.value : others();
}
