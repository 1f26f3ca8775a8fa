import { spawn, type ChildProcess } from 'node:child_process';
import { constants } from 'node:os';
import { CommandFailure } from '../../compat/client/failure.ts';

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
  const [program = '', ...args] = shell
    ? [process.env['SHELL'] || '/bin/sh', '-c', command.join(' ')]
    : command;
  const child = spawn(program, args, {
    env: { ...process.env, ...env },
    stdio: [stdin === undefined ? 'ignore' : stdin === 'inherit' ? stdin : 'pipe', 'inherit', 'inherit'],
  });
  const failure = new Promise<string | undefined>((resolve) => {
    child.once('exit', (code, signal) => resolve(howItFailed(code, signal)));
  });
  await new Promise<void>((resolve, reject) => {
    child.once('spawn', resolve);
    child.once('error', (error: NodeJS.ErrnoException) => reject(notStarted(program, error)));
  });
  if (child.stdin !== null && typeof stdin === 'object') {
    // A child need not read what it is given.
    child.stdin.on('error', () => undefined);
    child.stdin.end(stdin.text);
  }
  return {
    pid: child.pid ?? 0,
    failure,
    signal: (signal) => void child.kill(signal),
    leave: () => leave(child),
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

function leave(child: ChildProcess): void {
  child.unref();
  (child.stdin as { destroy?: () => void } | null)?.destroy?.();
}
