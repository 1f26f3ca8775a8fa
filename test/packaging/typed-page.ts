import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { projectRoot } from '../support/agent-process.ts';
import { isPatient, patientFlags, patientMigrationConfig } from '../support/patience.ts';

/** A block of shell commands, with the output that the page shows below it. */
export interface Step {
  readonly commands: string;
  readonly shown: string | undefined;
}

export function stepsOf(page: string): readonly Step[] {
  const text = readFileSync(join(projectRoot(), page), 'utf8');
  return [...text.matchAll(/^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?/gms)].map(
    ([, commands = '', shown]) => ({ commands, shown }),
  );
}

const separator = '\n--- next step ---\n';

function patiently(commands: string): string {
  if (!isPatient) return commands;
  return commands
    .replaceAll('grapevine migrate run ', `$&${patientFlags.join(' ')} `)
    .replaceAll('grapevine agent ', '$&-config-file="$TMPDIR/patient.json" ');
}

/** Types the steps into one shell in the project's directory, which stops at the first command that fails. Returns what each printed. */
export async function typeSteps(steps: readonly Step[], msMax: number): Promise<readonly string[]> {
  const scratch = mkdtempSync(join(tmpdir(), 'grapevine-test-page-'));
  writeFileSync(join(scratch, 'patient.json'), JSON.stringify(patientMigrationConfig));
  const script = `set -e; exec 2>&1\n${steps.map(({ commands }) => patiently(commands)).join(`printf '%s' '${separator}'\n`)}`;
  const shell = spawn('bash', ['-c', script], {
    cwd: projectRoot(),
    env: { ...process.env, TMPDIR: scratch },
    detached: true,
    timeout: msMax,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  let output = '';
  shell.stdout.setEncoding('utf8').on('data', (text: string) => (output += text));
  const closed = once(shell, 'close');
  const [code] = (await once(shell, 'exit')) as [number | null];
  // The shell's process group holds all that it has started.
  try {
    if (shell.pid !== undefined) process.kill(-shell.pid, 'SIGKILL');
  } catch {
    // Nothing is left of it.
  }
  await closed;
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
  const printed = output.split(separator);
  if (code !== 0)
    throw new Error(`the shell ended with ${code} in:\n${steps[printed.length - 1]?.commands}\n${output}`);
  return printed;
}

/**
 * What a page shows of an output must be in the real one: its last line, and all lines without figures. The wording of other lines
 * depends on what was measured. Figures and spacing may differ.
 */
export function outdatedOutputs(steps: readonly Step[], printed: readonly string[]): readonly string[] {
  const plain = (text: string): string => text.replaceAll(/\d[\d.,]*/g, '0').replaceAll(/\s+/g, ' ');
  return steps.flatMap(({ commands, shown }, i) => {
    const real = printed[i] ?? '';
    const missing = (shown ?? '')
      .split('\n')
      .filter((line) => !['', '…'].includes(line.trim()))
      .filter((line, n, all) => n === all.length - 1 || !/\d/.test(line))
      .filter((line) => !plain(real).includes(plain(line).trim()));
    return missing.length === 0 ? [] : [`${commands}did not print:\n${missing.join('\n')}\nbut:\n${real}`];
  });
}
