import type { ChildProcess } from 'node:child_process';
import { startProgram, type Program } from '../../src/io/host/start-program.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { formatGoDuration, nsPerSecond } from '../wire/go-duration.ts';
import { startDeadline } from './deadline.ts';
import type { CheckDefinition } from './definition.ts';
import { TailBuffer } from './bounded-output.ts';
import type { Probe, ProbeResult } from './probe.ts';

const timeoutNsDefault = 30 * nsPerSecond;

/**
 * Runs `args` without a shell in a process group of its own, with the gateway's environment and directory. Exit code
 * 0 is passing, 1 warning, all others critical. The run lasts until the pipes are closed, also by child processes.
 * After the timeout (default 30 s) the whole group is killed.
 */
export function scriptProbe(definition: CheckDefinition, outputBytesMax: number): Probe {
  const timeoutNs = definition.timeoutNs > 0 ? definition.timeoutNs : timeoutNsDefault;
  return async (outer) => {
    const deadline = startDeadline(outer, timeoutNs / 1e6);
    try {
      return await runOnce(definition.args, timeoutNs, outputBytesMax, deadline.signal);
    } finally {
      deadline.dispose();
    }
  };
}

async function runOnce(
  args: readonly string[],
  timeoutNs: number,
  outputBytesMax: number,
  signal: AbortSignal,
): Promise<ProbeResult> {
  const output = new TailBuffer(outputBytesMax);
  let program: Program;
  try {
    program = await startProgram(args, { isGroup: true, onOutput: (chunk) => output.push(chunk) });
  } catch (error) {
    return { status: 'critical', output: startProblem(args[0] ?? '', error) };
  }
  return new Promise((resolve) => {
    const kill = (): void => {
      killGroup(program.process);
      const text = output.textWithNote();
      const head = `Timed out (${formatGoDuration(timeoutNs)}) running check`;
      resolve({
        status: 'critical',
        output: text === '' ? head : `${head}\n\n${text}`,
        // A process that left the group may still hold the pipe.
        settled: program.exited.then(() => program.closePipes()),
      });
    };
    void program.closed.then(({ code }) => {
      signal.removeEventListener('abort', kill);
      const status = code === 0 ? 'passing' : code === 1 ? 'warning' : 'critical';
      return resolve({ status, output: output.textWithNote() });
    });
    if (signal.aborted) kill();
    else signal.addEventListener('abort', kill, { once: true });
  });
}

/**
 * Go's text for a command that cannot be started. A plain name is searched in PATH, one with a slash is used as a
 * path.
 */
function startProblem(command: string, error: unknown): string {
  const code = (error as NodeJS.ErrnoException).code ?? '';
  const bare = command !== '' && !command.includes('/');
  // The search ends with EACCES if it met a directory that this user may not read, or a file that is not executable.
  if (bare && (code === 'ENOENT' || code === 'EACCES'))
    return `exec: ${JSON.stringify(command)}: executable file not found in $PATH`;
  if (code === 'ENOENT' || command === '') return `fork/exec ${command}: no such file or directory`;
  if (code === 'EACCES') return `fork/exec ${command}: permission denied`;
  return `fork/exec ${command}: ${errorText(error)}`;
}

function killGroup(child: ChildProcess): void {
  if (child.pid === undefined) return;
  try {
    process.kill(-child.pid, 'SIGKILL');
  } catch {
    // The group has ended already.
  }
}
