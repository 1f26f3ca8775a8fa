import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../src/kernel/assert.ts';
import { projectRoot, runCommand, type CommandOptions } from './agent-process.ts';
import { gatewayCommand } from './gateway-process.ts';

/** The pages of a folder, by their paths in the project. */
function pagesIn(folder: string): readonly string[] {
  return readdirSync(join(projectRoot(), folder))
    .filter((name) => name.endsWith('.md'))
    .map((name) => `${folder}/${name}`);
}

export const usersPages = (): readonly string[] => [
  'README.md',
  'SECURITY.md',
  'CHANGELOG.md',
  ...pagesIn('docs'),
];

export const developmentPages = (): readonly string[] => pagesIn('docs/development');

/** The pages that describe the present program. The changelog also names commands and keys that are gone. */
export const currentPages = (): readonly string[] => [
  ...usersPages().filter((page) => page !== 'CHANGELOG.md'),
  ...developmentPages(),
];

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
