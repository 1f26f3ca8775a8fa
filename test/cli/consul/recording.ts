import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  projectRoot,
  runCommand,
  type AgentProcess,
  type CommandResult,
} from '../../support/agent-process.ts';
import type { Case } from './case.ts';
import { currentFiles } from './cases-current.ts';

/** What `scripts/record-commands.ts` has seen of Consul's program. */
export interface Recording {
  readonly version: string;
  /** The names of the flags, with spaces between them, by command. */
  readonly flags: Readonly<Record<string, string>>;
  /** In base64. */
  readonly archive: string;
  /** By the title of the script. */
  readonly results: Readonly<Record<string, readonly CommandResult[]>>;
}

export const recordingFile = join(projectRoot(), 'test/cli/consul/recording.json');

export async function writeCaseFiles(directory: string, archive: Buffer): Promise<void> {
  for (const [name, contents] of Object.entries({ ...currentFiles, 'consul.snap': archive })) {
    await writeFile(join(directory, name), contents);
  }
}

/** Runs the cases one after the other. The ports of the server are left out of the results. */
export async function runCases(
  [command, ...before]: readonly [string, ...string[]],
  cases: readonly Case[],
  server: AgentProcess,
  cwd: string,
): Promise<readonly CommandResult[]> {
  const results: CommandResult[] = [];
  for (const { args, env } of cases) {
    const { code, stdout, stderr } = await runCommand(command, [...before, ...args], {
      cwd,
      env: { CONSUL_HTTP_ADDR: server.url, ...env },
    });
    results.push({ code, stdout: withoutPorts(stdout), stderr: withoutPorts(stderr).split('\n')[0] ?? '' });
  }
  return results;
}

function withoutPorts(text: string): string {
  return text.replaceAll(/(?<=127\.0\.0\.1:)\d+/g, '<port>');
}
