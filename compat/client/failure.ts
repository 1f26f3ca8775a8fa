import { terminalText } from '../text/format.ts';
import { printFailure } from './hints.ts';
import { calledAsConsul } from './program-name.ts';

/** A command could not do what it was asked to. The message is what stderr shows. */
export class CommandFailure extends Error {
  readonly exitCode: number;
  /** `passing`: the same request may succeed later. */
  readonly kind: 'lasting' | 'passing';

  constructor(message: string, exitCode = 1, kind: CommandFailure['kind'] = 'lasting') {
    super(message);
    this.exitCode = exitCode;
    this.kind = kind;
  }
}

/** Waits for the work, and puts before the message of its failure what was being done. */
export async function during<T>(what: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof CommandFailure)
      throw new CommandFailure(`${what}: ${error.message}`, error.exitCode, error.kind);
    throw error;
  }
}

/** The exit code that the work returns, 0 if it returns none, or that of its failure, which is printed. */
export async function exitCodeOf(work: () => Promise<number | void>): Promise<number> {
  try {
    return (await work()) ?? 0;
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error;
    printFailure(terminalText(error.message));
    return error.exitCode;
  }
}

/** The command line does not say what is to be done. It exits as one with an unknown flag does. */
export class Misuse extends CommandFailure {
  constructor(message: string) {
    super(message, misuseExitCode());
  }
}

/** The exit code for a command line that was not understood. Consul uses the same code as for a command that failed. */
export function misuseExitCode(): number {
  return calledAsConsul() ? 1 : 2;
}

/** Says on stderr that something on the command line has no effect, and why. The command goes on. */
export function warnNoEffect(what: string, why: string): void {
  console.error(`Warning: ${what} has no effect: ${why}.`);
}
