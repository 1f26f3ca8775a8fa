import { statSync } from 'node:fs';
import type { LoadOptions } from '../../compat/config/load-options.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';
import { textOf } from './processes.ts';
import { isSupervised } from './container.ts';

// grapevine-agent.service has the flags of Consul's unit, whose variables only systemd expands. The agent records them, so that
// `swap -take-ports` and `swap -undo` need none.

/** `StateDirectory` of grapevine-agent.service. */
export const stateDirectory = '/var/lib/grapevine-agent';
/** A container's root may be read-only, and its flags may have secrets that belong on no volume. */
const file = isSupervised() ? '/dev/shm/grapevine-arguments.json' : `${stateDirectory}/arguments.json`;

export interface UnitArguments extends Pick<LoadOptions, 'paths' | 'format' | 'hcl' | 'flags'> {
  readonly directory: string;
}

export function isInUnit(): boolean {
  return /\/(grapevine-agent|consul)\.service$/m.test(textOf('/proc/self/cgroup'));
}

/** It does nothing outside the unit or a supervised container. A full disk does not keep the agent from starting. */
export function recordArguments({ paths, format, hcl, flags }: LoadOptions): void {
  const text = JSON.stringify({ paths, format, hcl, flags, directory: process.cwd() });
  try {
    if ((isInUnit() || isSupervised()) && textOf(file) !== text) replaceFile(file, text);
  } catch (error) {
    process.stderr.write(
      `==> "grapevine swap -undo" will need the flags of this command: ${String(error)}\n`,
    );
  }
}

/** Undefined: the unit has never run an agent, or as another user. Root must not read the files that another user names. */
export function recordedArguments(): UnitArguments | undefined {
  try {
    return statSync(file).uid === process.geteuid?.()
      ? (JSON.parse(textOf(file)) as UnitArguments)
      : undefined;
  } catch {
    return undefined;
  }
}
