/** Thrown for defects of the program only. Expected failures are `Result`s, or typed errors of the adapters. */
export class InvariantError extends Error {
  override readonly name = 'InvariantError';
}

export function assert(condition: unknown, why: string): asserts condition {
  if (!condition) throw new InvariantError(why);
}

/** Ends an exhaustive switch: a new member of the union does not compile until it has a case. */
export function unreachable(value: never): never {
  throw new InvariantError(`unreachable value: ${String(value)}`);
}

/** Returns a value that the surrounding code guarantees to exist. */
export function must<T>(value: T | undefined | null, why = 'a value that must exist is missing'): T {
  assert(value !== undefined && value !== null, why);
  return value;
}

/** Returns an `assert` for the numbered rules of a protocol. A violation names its rule, with its number and text. */
export function ruleAssert<Rule extends number>(
  protocol: string,
  rules: Readonly<Record<Rule, string>>,
): (rule: Rule, holds: boolean) => void {
  return (rule, holds) => {
    if (!holds) throw new InvariantError(`violation of ${protocol}, rule ${rule}: ${rules[rule]}`);
  };
}
