import { RE2JS, RE2JSSyntaxException } from 're2js';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { regexpCost } from './regexp-cost.ts';

/** What the regular expressions of one client's text may cost together. Consul has no such limit. */
export interface RegexpBudget {
  /** Matching takes at most this many steps per character. */
  instructions: number;
  /** What compiling costs: see `RegexpCost`. */
  expandedLength: number;
  classSteps: number;
}

export function newRegexpBudget(): RegexpBudget {
  return { instructions: 0, expandedLength: 0, classSteps: 0 };
}

const regexpInstructionsMax = 2000;
const lengthMax = 8192;
const regexpExpandedLengthMax = 10_000;
/** Enough for 60 tables such as `\pL`, or for two ranges over all of Unicode that ignore case. */
const classStepsMax = 300_000;

/** `syntax`: Go's text. `size`: continues a sentence that names the expression. */
export interface RegexpProblem {
  readonly kind: 'syntax' | 'size';
  readonly text: string;
}

/** Compiles a regular expression in Go's syntax. What it costs is added to the budget. */
export function compileGoRegexp(pattern: string, budget = newRegexpBudget()): Result<RE2JS, RegexpProblem> {
  if (pattern.length > lengthMax) return tooLarge(`it has more than ${lengthMax} characters`);
  const cost = regexpCost(pattern);
  budget.expandedLength += cost.expandedLength;
  budget.classSteps += cost.classSteps;
  if (budget.expandedLength > regexpExpandedLengthMax)
    return tooLarge('its repetitions multiply it beyond what Grapevine compiles');
  if (budget.classSteps > classStepsMax)
    return tooLarge('it has too many Unicode classes, or too wide ranges that ignore case');
  let regexp: RE2JS;
  try {
    regexp = RE2JS.compile(pattern);
  } catch (error) {
    if (!(error instanceof RE2JSSyntaxException)) throw error;
    const reason = `${error.getDescription()}: \`${error.getPattern() ?? ''}\``;
    return err({ kind: 'syntax', text: `error parsing regexp: ${reason}` });
  }
  budget.instructions += regexp.programSize();
  if (budget.instructions <= regexpInstructionsMax) return ok(regexp);
  return tooLarge(`${budget.instructions} instructions so far, more than ${regexpInstructionsMax}`);
}

function tooLarge(why: string): Result<never, RegexpProblem> {
  return err({ kind: 'size', text: `is too large: ${why}` });
}
