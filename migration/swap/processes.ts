import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';

// The processes of this host, as Linux shows them in /proc.

/** Empty: there is no such file, or it may not be read. */
export function textOf(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return '';
  }
}

export function processIds(): readonly number[] {
  return readdirSync('/proc').map(Number).filter(Number.isInteger);
}

/** Empty: the process has ended. */
export function argumentsOf(pid: number): readonly string[] {
  return textOf(`/proc/${pid}/cmdline`).split('\0').slice(0, -1);
}

/** `Uid`: the real user. */
export function statusOf(pid: number, field: 'Uid' | 'Gid' | 'PPid'): number {
  return Number(new RegExp(`^${field}:\\s+(\\d+)`, 'm').exec(textOf(`/proc/${pid}/status`))?.[1]);
}

/** Returns false if the process has ended, or may not get signals. */
export function signal(pid: number, name: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, name);
  } catch {
    return false;
  }
}

/** Runs a program that ends at once, and returns its standard output. */
export function outputOf(program: string, ...args: readonly string[]): Promise<Result<string, string>> {
  return outputWithin(30_000, program, args);
}

/** As `outputOf`, with another time limit. 0 means none. */
export function outputWithin(
  timeout: number,
  program: string,
  args: readonly string[],
): Promise<Result<string, string>> {
  return new Promise<Result<string, string>>((resolve) =>
    execFile(program, args, { timeout }, (error, stdout, stderr) =>
      resolve(error ? err((stderr + stdout).trim().slice(0, 500) || error.message) : ok(stdout)),
    ),
  ).catch((error: unknown) => err(errorText(error)));
}

/** Undefined: they are hidden. */
export function openFiles(pid: number): readonly string[] | undefined {
  const target = (file: string): string => {
    try {
      return readlinkSync(`/proc/${pid}/${file}`);
    } catch {
      return '';
    }
  };
  try {
    return target('exe') === '' ? undefined : readdirSync(`/proc/${pid}/fd`).map((fd) => target(`fd/${fd}`));
  } catch {
    return undefined;
  }
}
