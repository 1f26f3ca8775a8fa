import { setTimeout } from 'node:timers/promises';
import type { Command } from 'commander';
import { CommandFailure, Misuse, during, warnNoEffect } from '../../../compat/client/failure.ts';
import { boolFlag, durationFlag, intFlag, textFlag, type Format } from '../../../compat/client/flags.ts';
import { startChild, type Child } from '../child.ts';
import { addConsulCommand } from '../command.ts';
import type { Lock } from './holding.ts';

interface LockFlags {
  readonly childExitCode?: boolean;
  readonly format: Format;
  readonly monitorRetry: number;
  readonly n: number;
  readonly name?: string;
  readonly passStdin?: boolean;
  readonly shell?: boolean;
  readonly timeout?: number;
  readonly try?: number;
  readonly verbose?: boolean;
}

/** What a command that must end is given before it is killed. */
const graceMs = 5000;

export function registerLock(program: Command): void {
  addConsulCommand<LockFlags>(program, 'lock', {
    summary: 'Run a command while holding a lock',
    description:
      'Waits for the lock at PREFIX, runs the command while it holds it, and releases it. When the lock is lost the\n' +
      'command gets SIGTERM, and SIGKILL after 5 s.',
    operands: 'PREFIX COMMAND...',
    asks: 'datacenter',
    flags: [
      boolFlag('child-exit-code', 'Exit with 2 if the command failed.'),
      intFlag(
        'monitor-retry',
        'times',
        'How often in a row the lock may be asked for in vain before it counts as lost.',
      ).default(3),
      intFlag('n', 'holders', 'How many may hold it at once.').default(1),
      textFlag('name', 'name', 'Name of the session. Default: made of the command and the prefix.'),
      boolFlag('pass-stdin', 'Let the command read stdin.'),
      boolFlag('shell', 'Hand the command to a shell. On unless turned off.'),
      durationFlag('timeout', 'The same as -try.'),
      durationFlag('try', 'Give up if the lock was not acquired in this time.'),
      boolFlag('verbose', 'Say what is being done.'),
    ],
    after: `The command finds CONSUL_LOCK_HELD=true in its environment. SIGINT and SIGTERM reach it, and the lock is released.

Example:
  $ grapevine lock -try=5s jobs/nightly ./nightly.sh

Exit codes: 0 the command was run; 1 it was not; 2 it failed, with -child-exit-code.`,
    run: async ({ flags, operands, api }) => {
      const [prefix = '', ...command] = operands;
      if (command.length === 0) throw new Misuse('Key prefix and child command must be specified');
      if (flags.n < 1) throw new Misuse('Lock holder limit must be positive');
      if (flags.monitorRetry < 0) throw new Misuse("Number for 'monitor-retry' must be >= 0");
      const waitMsMax = flags.try ?? flags.timeout;
      if (waitMsMax !== undefined && waitMsMax < 0) throw new Misuse('Timeout must be positive');
      if (flags.format === 'json') warnNoEffect('-format', 'the output is that of the command');
      const options = {
        prefix: prefix.replaceAll(/^\/|\/$/g, ''),
        sessionName: flags.name || `Consul lock for '${command.join(' ')}' at '${prefix.replace(/^\//, '')}'`,
        monitorRetries: flags.monitorRetry,
      };
      const lock =
        flags.n === 1
          ? new (await import('./key-lock.ts')).KeyLock(api(), options)
          : new (await import('./semaphore.ts')).Semaphore(api(), flags.n, options);
      const say = (line: string): void => {
        if (flags.verbose === true) console.log(line);
      };
      say(
        flags.n === 1
          ? `Setting up lock at path: ${options.prefix}/.lock`
          : `Setting up semaphore (limit ${flags.n}) at prefix: ${options.prefix}`,
      );
      return runLocked(lock, { command, flags, waitMsMax: waitMsMax || undefined, say });
    },
  });
}

interface Run {
  readonly command: readonly string[];
  readonly flags: LockFlags;
  readonly waitMsMax: number | undefined;
  readonly say: (line: string) => void;
}

async function runLocked(lock: Lock, { command, flags, waitMsMax, say }: Run): Promise<number> {
  const ended = new AbortController();
  let child: Child | undefined;
  for (const signal of ['SIGINT', 'SIGTERM'] as const) {
    process.on(signal, () => {
      child?.signal(signal);
      ended.abort();
    });
  }
  say('Attempting lock acquisition');
  const held = await during('Lock acquisition failed', lock.acquire({ waitMsMax, signal: ended.signal }));
  if (!held) throw new CommandFailure('Shutdown triggered or timeout during lock acquisition');

  let exitCode = 0;
  try {
    if (ended.signal.aborted) throw new CommandFailure('Shutdown triggered during lock acquisition');
    say('Starting handler');
    child = await startChild({
      command,
      shell: flags.shell !== false,
      env: { CONSUL_LOCK_HELD: 'true' },
      ...(flags.passStdin === true ? { stdin: 'inherit' as const } : {}),
    });
    const shutdown = new Promise<'shutdown'>((resolve) => {
      if (ended.signal.aborted) resolve('shutdown');
      ended.signal.addEventListener('abort', () => resolve('shutdown'), { once: true });
    });
    const first = await Promise.race([
      child.failure.then(() => 'child' as const),
      lock.lost().then(() => 'lost' as const),
      shutdown,
    ]);
    if (first === 'child') say('Child terminated, releasing lock');
    else {
      say(first === 'lost' ? 'Lock lost, killing child' : 'Shutdown triggered, killing child');
      await endChild(child, say);
    }
    const failure = await child.failure;
    if (failure !== undefined) {
      console.error(`Error running handler: ${failure}`);
      if (flags.childExitCode === true) exitCode = 2;
    }
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error;
    console.error(error.message);
    if (flags.childExitCode === true) exitCode = 2;
  }
  await during('Lock release failed', lock.release());
  say(
    (await during('Lock cleanup failed', lock.cleanUp()))
      ? 'Cleanup succeeded'
      : 'Cleanup aborted, lock in use',
  );
  return exitCode;
}

async function endChild(child: Child, say: (line: string) => void): Promise<void> {
  say(`Terminating child pid ${child.pid}`);
  child.signal('SIGTERM');
  const inTime = await Promise.race([
    child.failure.then(() => true),
    setTimeout(graceMs, false, { ref: false }),
  ]);
  if (!inTime) {
    say(`Child did not exit after grace period of ${graceMs / 1000}s, killing`);
    child.signal('SIGKILL');
    await child.failure;
  }
  say('Child terminated');
}
