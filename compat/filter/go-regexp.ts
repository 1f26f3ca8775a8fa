import { RE2JS, RE2JSSyntaxException } from 're2js';
import { err, ok, type Result } from '../../src/kernel/result.ts';

/** What the regular expressions of one client's text may cost together. Consul has no such limit. */
export interface RegexpBudget {
  /** Matching takes at most this many steps per character. */
  instructions: number;
  /** Length of the patterns, each multiplied by its repetitions `{n}`: the cost of compiling them. */
  expandedLength: number;
}

export const regexpInstructionsMax = 2000;
export const regexpExpandedLengthMax = 500_000;

/** `syntax`: Go's text. `size`: continues a sentence that names the expression. */
export interface RegexpProblem {
  readonly kind: 'syntax' | 'size';
  readonly text: string;
}

/** Compiles a regular expression in Go's syntax. What it costs is added to the budget. */
export function compileGoRegexp(
  pattern: string,
  budget: RegexpBudget = { instructions: 0, expandedLength: 0 },
): Result<RE2JS, RegexpProblem> {
  budget.expandedLength += pattern.length * expansion(pattern);
  if (budget.expandedLength > regexpExpandedLengthMax) {
    return err({
      kind: 'size',
      text: 'is too large: its repetitions multiply it beyond what Grapevine compiles',
    });
  }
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
  return err({
    kind: 'size',
    text: `is too large: ${budget.instructions} instructions so far, more than ${regexpInstructionsMax}`,
  });
}

// RE2 itself allows nested repetitions up to a product of 1,000.
const repetitionMax = 1000;

/** Upper bound for how many times the repetitions `{n}` and `{n,m}` multiply the length of a regular expression. */
function expansion(pattern: string): number {
  let times = 1;
  for (const [, low, high] of pattern.matchAll(/\{(\d+)(?:,(\d*))?\}/g)) {
    times *= Math.max(1, Number(low), Number(high ?? 0));
    if (times > repetitionMax) return repetitionMax;
  }
  return times;
}
