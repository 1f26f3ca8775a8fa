import { spawnSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type CommandResult, runCommand } from '../../test/support/agent-process.ts';
import { consulBinary } from '../../test/support/real-consul.ts';

/** Ends a drill that hangs. */
const minutesMax = 30;

/** Those of the programs that are not on the PATH. */
export function missing(...programs: readonly string[]): readonly string[] {
  return programs.filter((program) => spawnSync('sh', ['-c', `command -v ${program}`]).status !== 0);
}

/** Why this machine cannot run a drill that also needs these programs. */
export function namespacesProblem(...programs: readonly string[]): string | undefined {
  if (process.platform !== 'linux' || process.getuid?.() !== 0)
    return 'The drills need Linux and root, because each machine is a network namespace.';
  const tools = missing('unshare', 'nsenter', 'ip', 'nft', ...programs);
  if (tools.length === 0) return undefined;
  return `Not on the PATH: ${tools.join(', ')}. On Debian: apt-get install iproute2 nftables strace, and Go.`;
}

/** Runs a script with a new directory for its results as the last argument. Its processes, mounts and links end with it. */
export async function inNamespaces(
  script: string,
  args: readonly string[],
  directory: string,
  onLine?: (line: string) => void,
): Promise<CommandResult> {
  const scratch = mkdtempSync(join(tmpdir(), 'grapevine-drill-'));
  mkdirSync(directory);
  // Patroni runs as another user.
  chmodSync(scratch, 0o755);
  const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  // The first process of a namespace must reap orphans, and Node does not. Patroni would wait for its stopped PostgreSQL forever.
  const reaper = ['sh', '-c', '"$@"; exit $?', 'sh'];
  const signal = AbortSignal.timeout(minutesMax * 60_000);
  const ended = await runCommand(
    'unshare',
    [...namespaces, ...reaper, process.execPath, '--import=tsx', script, ...args, directory],
    {
      env: { CONSUL_BIN: consulBinary(), TMPDIR: scratch },
      signal,
      onLine,
    },
  );
  const why = signal.aborted
    ? `The drill was stopped, because it had not ended after ${minutesMax} minutes.\n`
    : '';
  const result = { ...ended, stderr: ended.stderr + why };
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
  writeFileSync(join(directory, 'drill.log'), result.stdout + result.stderr);
  return result;
}
