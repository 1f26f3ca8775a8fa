import type { Environment } from '../../compat/client/consul-environment.ts';
import type { Clock } from '../../src/kernel/clock.ts';

export type ProgressStep = {
  readonly phase: string;
  readonly done: number;
  readonly total: number;
  readonly detail: string;
};

export type ProgressDisplay = {
  readonly step: (step: ProgressStep) => void;
  /** Prints a message, such as the reason for a wait, without disturbing the bar. */
  readonly line: (text: string) => void;
  readonly end: () => void;
};

/** What a command needs of the process that runs it. */
export type Host = {
  readonly env: Environment;
  readonly clock: Clock;
  /** Aborted when the user interrupts the command. */
  readonly signal: AbortSignal;
  /** Writes a result to standard output. */
  readonly print: (text: string) => void;
  /** Writes an error to standard error. */
  readonly complain: (text: string) => void;
  readonly progress: ProgressDisplay;
  /** Asks a yes-or-no question; absent where nobody can answer. */
  readonly confirm?: (question: string) => Promise<boolean>;
  /** The command line as it was typed, without node and the program. */
  readonly args: readonly string[];
  readonly version: string;
};

/**
 * 0: the command did its work, or both sides are equal. 1: the sides differ, or the user has something to decide.
 * 2: a wrong flag, or a side or a file could not be read or written. 130: the user interrupted the command.
 */
export type ExitCode = 0 | 1 | 2 | 130;
