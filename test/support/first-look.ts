import { spawn } from 'node:child_process';
import type { CommandResult } from './agent-process.ts';
import { takePortBlock } from './port-block.ts';
import { until } from './until.ts';

/** The policy that `grapevine help assess` shows. */
export function policyOfHelp(help: string): string {
  return (help.match(/^ +\w+ .*"read".*$/gm) ?? []).join('\n');
}

/** Runs `grapevine try`, lets `clients` work at its address, and presses Ctrl-C. `command` ends with the flags of `try`. */
export async function runTry(
  [program = '', ...args]: readonly string[],
  clients: (url: string) => Promise<void>,
  cwd?: string,
): Promise<CommandResult> {
  const block = await takePortBlock();
  const child = spawn(program, [...args, `-http-port=${block.port(0)}`], {
    cwd,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let [stdout, stderr] = ['', ''];
  child.stdout.setEncoding('utf8').on('data', (text: string) => (stdout += text));
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  const closed = new Promise<number | null>((resolve) => child.once('close', resolve));
  try {
    const printed = (): string | undefined => /export CONSUL_HTTP_ADDR=(\S+)\n/.exec(stderr)?.[1];
    await until(() => printed() !== undefined || child.exitCode !== null);
    const url = printed();
    if (url === undefined) throw new Error(`try ended with ${child.exitCode}: ${stderr}`);
    await clients(url);
    child.kill('SIGINT');
    return { code: (await closed) ?? -1, stdout, stderr };
  } finally {
    child.kill('SIGKILL');
    await block.release();
  }
}
