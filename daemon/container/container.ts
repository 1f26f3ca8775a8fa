import { spawn, type ChildProcess } from 'node:child_process';
import { closeSync, existsSync, openSync } from 'node:fs';
import { constants } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { terminalText } from '../../compat/text/format.ts';
import { consulVariable } from '../../migration/swap/container.ts';

/** A program that the supervisor has started. */
export class Child {
  /** As a shell shows it: 137 after SIGKILL. Undefined while the program runs. */
  code: number | undefined;
  readonly ended: Promise<number>;
  readonly #process: ChildProcess;

  constructor(program: string, words: readonly string[], input: number | 'ignore' = 'ignore') {
    // In a session of its own, it gets a terminal's Ctrl-C only from the supervisor.
    this.#process = spawn(program, words, { stdio: [input, 'inherit', 'inherit'], detached: true });
    this.ended = new Promise<number>((resolve) => {
      this.#process.once('exit', (code, signal) =>
        resolve(code ?? 128 + constants.signals[signal ?? 'SIGKILL']),
      );
      this.#process.once('error', ({ message }) => {
        console.error(`==> ${message}`);
        resolve(127);
      });
    }).then((code) => (this.code = code));
  }

  get runs(): boolean {
    return this.code === undefined;
  }

  signal(name: NodeJS.Signals): void {
    this.#process.kill(name);
  }

  end(name: NodeJS.Signals): Promise<number> {
    this.signal(name);
    return this.ended;
  }
}

/** What the supervisors of a server and of a host share: the two programs, and the container's end. */
export class Container {
  consul: Child | undefined;
  /** `grapevine swap`, which becomes the gateway or the light agent. */
  grapevine: Child | undefined;
  /** The signal by which both programs are to stop. Undefined: they are to run. */
  stopSignal: NodeJS.Signals | undefined;
  exitCode = 0;
  readonly #flags: readonly string[];
  readonly #program = process.env[consulVariable] ?? '';
  readonly #stopping = new AbortController();
  #said = '';

  /** `flags`: the words after `agent`. */
  constructor(flags: readonly string[]) {
    this.#flags = flags;
  }

  get hasConsul(): boolean {
    return existsSync(this.#program);
  }

  get isStopping(): boolean {
    return this.stopSignal !== undefined;
  }

  get isForced(): boolean {
    return (process.env['SWAP_FLAGS'] ?? '').split(' ').includes('-force');
  }

  startConsul(): Child {
    return (this.consul = new Child(this.#program, ['agent', ...this.#flags]));
  }

  /**
   * Consul breaks off its leave at any further signal, also at the SIGPIPE of a response to a gateway that has stopped. The other
   * servers would then refuse this one's next address for a minute.
   *
   * Its standard input is a directory, which exempts it from `OldImage.refuseOthers`.
   */
  startConsulBehind(...more: readonly string[]): Child {
    const words = ['--block-signal=PIPE', this.#program, 'agent', ...this.#flags, ...more];
    const directory = openSync('/', 'r');
    try {
      return (this.consul = new Child('env', words, directory));
    } finally {
      closeSync(directory);
    }
  }

  startSwap(...more: readonly string[]): Child {
    const words = ['swap', ...this.#flags, ...more, ...(this.isForced ? ['-force'] : [])];
    return (this.grapevine = new Child(process.execPath, [
      ...process.execArgv,
      process.argv[1] ?? '',
      ...words,
    ]));
  }

  /** Only the first call counts. */
  stop(signal: NodeJS.Signals, exitCode = 0): void {
    if (this.isStopping) return;
    [this.stopSignal, this.exitCode] = [signal, exitCode];
    this.#stopping.abort();
  }

  /** Ends early when the container stops. Returns whether it still runs. */
  async sleep(ms: number): Promise<boolean> {
    await delay(ms, undefined, { signal: this.#stopping.signal }).catch(() => undefined);
    return !this.isStopping;
  }

  /** Resolves with the work, or without a value when the container stops. */
  async unlessStopped<T>(work: Promise<T>): Promise<T | undefined> {
    const { signal } = this.#stopping;
    if (signal.aborted) return undefined;
    let onStop = (): void => undefined;
    const stopped = new Promise<undefined>((resolve) => (onStop = () => resolve(undefined)));
    signal.addEventListener('abort', onStop);
    return Promise.race([work, stopped]).finally(() => signal.removeEventListener('abort', onStop));
  }

  /** Leaves out a repetition of the last line. */
  say(text: string): void {
    if (text !== this.#said) console.log(terminalText(`==> Supervisor: ${(this.#said = text)}`));
  }
}
