/** One command line, as a shell would split it. */
export interface Case {
  readonly args: readonly string[];
  readonly stdin?: string;
  readonly env?: Readonly<Record<string, string>>;
  /**
   * What must be the same besides the exit code. `all`: stdout, and the first line of stderr, since what follows there is
   * help. `stdout`: where the message is Node's or the program's own. `code`: where the text has to differ.
   */
  readonly same?: 'all' | 'stdout' | 'code';
  /** The text is that of Consul 1.21. With an older one only the exit code is compared. */
  readonly isNewer?: boolean;
}

export const run = (...args: readonly string[]): Case => ({ args });
export const newer = (...args: readonly string[]): Case => ({ args, isNewer: true });
export const only = (same: 'stdout' | 'code', ...args: readonly string[]): Case => ({ args, same });

/** A token that may do nothing: it does not exist. */
export const noToken = '-token=22222222-1111-1111-1111-111111111111';
