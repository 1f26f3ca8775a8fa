import { plural } from '../../compat/text/format.ts';
import { gateNames, type Gate } from './gates.ts';
import type { StepOrder } from '../steps/step-order.ts';

// Which gates an operator's request passes although they are not green.

type Passes = Pick<StepOrder, 'override' | 'skip'>;

export function isSkipped({ name, passedBy }: Gate, order: Passes): boolean {
  if (passedBy === 'nothing') return false;
  return order.skip.includes(name) || (order.override && passedBy === undefined);
}

/**
 * Why the names after `-skip` are refused; undefined: they are all gates. A gate that this step does not have is accepted, so
 * that one list serves several steps.
 */
export function skipProblem(skip: readonly string[]): string | undefined {
  const wrong = skip.filter((name) => !gateNames.includes(name));
  if (wrong.length === 0) return undefined;
  const named = wrong.map((name) => JSON.stringify(name)).join(', ');
  return `cannot skip ${named}: there is no such gate. Give one name with each -skip. The gates are ${gateNames.join(', ')}`;
}

/** Names the gates that block a step, and says for which of them the flags that were given do not count. */
export function blockedText(blocking: readonly Gate[], order: Passes): string {
  const names = blocking.map(({ name }) => name);
  const notes = blocking.flatMap(({ name, passedBy }) => {
    if (passedBy === 'nothing' && (order.override || order.skip.includes(name)))
      return [`${name} cannot be skipped`];
    return passedBy === 'skip' && order.override
      ? [`-override does not pass ${name}, only "-skip ${name}"`]
      : [];
  });
  return [`${plural(names.length, 'gate is', 'gates are')} not green: ${names.join(', ')}`, ...notes].join(
    '; ',
  );
}
