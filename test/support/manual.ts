import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../src/kernel/assert.ts';
import { projectRoot, runCommand, type CommandOptions } from './agent-process.ts';
import { gatewayCommand } from './gateway-process.ts';

/** The first block of shell commands in a page that has this text. Its archives are in the working directory. */
export function commandsOf(page: string, text: string): string {
  const blocks = readFileSync(join(projectRoot(), `docs/${page}.md`), 'utf8').matchAll(
    /^```sh\n(.*?)^```/gms,
  );
  const found = [...blocks].map(([, commands = '']) => commands).find((commands) => commands.includes(text));
  return must(found, `${page} has ${text}`).replaceAll('/var/backups/', '');
}

/** Runs commands with this tree's `grapevine` on the PATH, and returns their standard output. @throws if one fails */
export async function inShell(
  script: string,
  options: CommandOptions & { readonly cwd: string },
): Promise<string> {
  const program = gatewayCommand()
    .map((word) => `'${word}'`)
    .join(' ');
  writeFileSync(join(options.cwd, 'grapevine'), `#!/bin/sh\nexec ${program} "$@"\n`, { mode: 0o755 });
  const { code, stdout, stderr } = await runCommand('bash', ['-ec', `PATH="$PWD:$PATH"\n${script}`], options);
  if (code !== 0) throw new Error(`${script}\nexited with ${code}:\n${stdout}${stderr}`);
  return stdout;
}
