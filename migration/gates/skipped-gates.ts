import { plural } from '../../compat/text/format.ts';
import { gateNames, type Gate } from './gates.ts';

// Which gates an operator's request passes although they are not green.

export function isSkipped({ name, passedBy }: Gate, skip: readonly string[]): boolean {
  return passedBy !== 'nothing' && skip.includes(name);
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

/** Names the gates that block a step, and says which of them `-skip` has named in vain. */
export function blockedText(blocking: readonly Gate[], skip: readonly string[]): string {
  const names = blocking.map(({ name }) => name);
  const notes = names.filter((name) => skip.includes(name)).map((name) => `${name} cannot be skipped`);
  return [`${plural(names.length, 'gate is', 'gates are')} not green: ${names.join(', ')}`, ...notes].join(
    '; ',
  );
}
