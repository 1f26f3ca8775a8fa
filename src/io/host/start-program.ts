import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync } from 'node:fs';
import { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { errorText } from '../../kernel/error-text.ts';
import { openLibc } from './libc.ts';

// Starts the programs of users: script checks, handlers of watches, `exec=` of retry_join, and the children of `lock` and `watch`.
//
// They get real pipes, as from Consul. What Node calls a pipe is a socket, and Linux refuses to open a socket as /dev/stdin,
// /dev/stdout or /dev/stderr. Files would work too, but nothing would bound them, and they would hold values and tokens.

export interface ProgramOptions {
  /** In addition to the environment of this process. */
  readonly env?: Readonly<Record<string, string>>;
  /** If omitted: /dev/null. */
  readonly input?: 'inherit' | { readonly text: string } | undefined;
  /** Gets standard output and standard error, in the order in which they were written. If omitted: both are inherited. */
  readonly onOutput?: (chunk: Buffer) => void;
  /** Gets standard error in place of `onOutput`. */
  readonly onErrors?: (chunk: Buffer) => void;
  /** The program gets a process group of its own, so that a signal can reach all its descendants. */
  readonly isGroup?: boolean;
}

export interface Ending {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

export interface Program {
  readonly process: ChildProcess;
  readonly exited: Promise<Ending>;
  /** As `exited`, but also waits until no descendant has the output open. That may never happen. */
  readonly closed: Promise<Ending>;
  closePipes(): void;
}

/** The descriptors for reading and for writing. */
type Pipe = readonly [number, number];

// Linux's value of O_CLOEXEC.
const closeOnExec = 0o2000000;

let pipeMaker: Promise<(() => Pipe) | undefined> | undefined;

/** Rejects with the system's error if the program cannot be started. */
export async function startProgram(
  [command = '', ...args]: readonly string[],
  { env, input, onOutput, onErrors, isGroup = false }: ProgramOptions,
): Promise<Program> {
  const text = typeof input === 'object' ? input.text : undefined;
  const makePipe = text === undefined && !onOutput ? undefined : await (pipeMaker ??= openPipeMaker());
  let stdin: Pipe | undefined;
  let stdout: Pipe | undefined;
  let stderr: Pipe | undefined;
  let child: ChildProcess;
  try {
    if (text !== undefined) stdin = makePipe?.();
    if (onOutput) stdout = makePipe?.();
    if (onErrors) stderr = makePipe?.();
    const from = typeof input === 'object' ? (stdin?.[0] ?? 'pipe') : (input ?? 'ignore');
    const to = onOutput ? (stdout?.[1] ?? 'pipe') : 'inherit';
    child = spawn(command, args, {
      env: { ...process.env, ...env },
      detached: isGroup,
      stdio: [from, to, onErrors ? (stderr?.[1] ?? 'pipe') : to],
    });
  } catch (error) {
    close(stdin?.[1], stdout?.[0], stderr?.[0]);
    throw error;
  } finally {
    close(stdin?.[0], stdout?.[1], stderr?.[1]);
  }
  const writer = stdin ? new Socket({ fd: stdin[1], readable: false, writable: true }) : child.stdin;
  const readers = [
    readerOf(stdout, child.stdout)?.on('data', (chunk: Buffer) => onOutput?.(chunk)),
    readerOf(stderr, child.stderr)?.on('data', (chunk: Buffer) => (onErrors ?? onOutput)?.(chunk)),
  ].filter((each) => each !== undefined);
  const closePipes = (): void => {
    for (const each of [writer, ...readers]) each?.destroy();
  };
  // A program need not read its input.
  for (const each of [writer, ...readers]) each?.on('error', () => undefined);
  const drained = readers.map((reader) => new Promise((resolve) => reader.once('close', resolve)));
  const exited = new Promise<Ending>((resolve) =>
    child.once('exit', (code, signal) => resolve({ code, signal })),
  );
  await once(child, 'spawn').catch((error: unknown) => {
    closePipes();
    throw error;
  });
  child.on('error', () => undefined);
  // A pipe cannot be shut down as a socket can, so only closing it ends the input.
  writer?.write(text ?? '', () => writer.destroy());
  return { process: child, exited, closed: Promise.all(drained).then(() => exited), closePipes };
}

/** Undefined: Node's sockets are used. Other systems than Linux can open them as /dev/stdin. */
async function openPipeMaker(): Promise<(() => Pipe) | undefined> {
  if (process.platform !== 'linux') return undefined;
  try {
    const { libc, errno } = await openLibc();
    const pipe = libc.func('int pipe2(void *descriptors, int flags)');
    return () => {
      const ends = new Int32Array(2);
      if (pipe(ends, closeOnExec) !== 0) throw new Error(`cannot create a pipe: system error ${errno()}`);
      const [read = -1, write = -1] = ends;
      return [read, write];
    };
  } catch (error) {
    process.emitWarning(`scripts cannot open /dev/stdin, /dev/stdout or /dev/stderr: ${errorText(error)}`);
    return undefined;
  }
}

function readerOf(pipe: Pipe | undefined, socket: Readable | null): Readable | null {
  return pipe ? new Socket({ fd: pipe[0], readable: true, writable: false }) : socket;
}

function close(...descriptors: readonly (number | undefined)[]): void {
  for (const each of descriptors) if (each !== undefined) closeSync(each);
}
