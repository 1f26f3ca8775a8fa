import { constants } from 'node:os';
import { CommandFailure } from '../../compat/client/failure.ts';
import { startProgram } from '../../src/io/host/start-program.ts';

export interface ChildOptions {
  readonly command: readonly string[];
  /** Hand the words to a shell ($SHELL, or /bin/sh), joined by blanks. */
  readonly shell: boolean;
  readonly env: Readonly<Record<string, string>>;
  /** What the child reads: this process's stdin, a text, or nothing. */
  readonly stdin?: 'inherit' | { readonly text: string };
}

export interface Child {
  readonly pid: number;
  /** Ends with undefined, or says how the child failed, in Go's words: `exit status 3`. */
  readonly failure: Promise<string | undefined>;
  signal(signal: NodeJS.Signals): void;
  /** Lets this process end before the child. */
  leave(): void;
}

/** Starts the command that the user gave to `lock` or `watch`. It prints where this process prints. */
export async function startChild({ command, shell, env, stdin }: ChildOptions): Promise<Child> {
  const args = shell ? [process.env['SHELL'] || '/bin/sh', '-c', command.join(' ')] : command;
  const program = await startProgram(args, { env, input: stdin }).catch((error: NodeJS.ErrnoException) => {
    throw notStarted(args[0] ?? '', error);
  });
  return {
    pid: program.process.pid ?? 0,
    failure: program.exited.then(({ code, signal }) => howItFailed(code, signal)),
    signal: (signal) => void program.process.kill(signal),
    leave: () => {
      program.process.unref();
      program.closePipes();
    },
  };
}

function notStarted(program: string, { code, message }: NodeJS.ErrnoException): CommandFailure {
  // A search of the PATH ends with EACCES if this user may not read one of its directories.
  const isMissing = code === 'ENOENT' || (code === 'EACCES' && !program.includes('/'));
  const why = isMissing ? `exec: ${JSON.stringify(program)}: executable file not found in $PATH` : message;
  return new CommandFailure(`Error starting handler: ${why}`);
}

function howItFailed(code: number | null, signal: NodeJS.Signals | null): string | undefined {
  if (signal !== null) return `signal: ${signalTexts[signal] ?? signal} (${constants.signals[signal]})`;
  return code === 0 ? undefined : `exit status ${code}`;
}

const signalTexts: Readonly<Partial<Record<NodeJS.Signals, string>>> = {
  SIGINT: 'interrupt',
  SIGKILL: 'killed',
  SIGTERM: 'terminated',
};
