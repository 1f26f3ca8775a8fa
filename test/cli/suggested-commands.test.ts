import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { Command } from 'commander';
import { buildProgram } from '../../cli/main.ts';
import { projectRoot } from '../support/agent-process.ts';

/** `"grapevine migrate run -to cutover"`, `Next: grapevine migrate status`, `$ grapevine zone list` and `"migrate finish"`. */
const suggested =
  /(?:(?:["`']|: |\$ )grapevine |["`](?=(?:migrate|zone|group) [a-z-]+(?: -[^"`\n]*)?\\?["`]))([a-z](?:(?!  )[^"`'\n|&])*)/g;

/** The commands that messages, help texts and comments suggest. */
function suggestions(): readonly string[] {
  const files = ['bin', 'cli', 'daemon', 'compat', 'migration', 'src'].flatMap((folder) =>
    readdirSync(join(projectRoot(), folder), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.ts'))
      .map((name) => join(projectRoot(), folder, name)),
  );
  const found = files.flatMap((file) => [...readFileSync(file, 'utf8').matchAll(suggested)]);
  return [
    ...new Set(
      found.map(([, words = '']) =>
        words
          .replaceAll(/\$\{[^}]*\}?/g, 'VALUE')
          .replace(/\\$/, '')
          .trim(),
      ),
    ),
  ];
}

/** Undefined: the program has the command, and the command has each flag. */
function problemOf(program: Command, line: string): string | undefined {
  const words = line.split(/\s+/);
  let command = program;
  for (const word of words) {
    if (command.commands.length === 0 || !/^[a-z]/.test(word) || word === 'help') break;
    const next = command.commands.find((each) => each.name() === word || each.aliases().includes(word));
    if (next === undefined) return `no command ${word}`;
    command = next;
  }
  const flags = words.flatMap((word) => /^--?([a-z][a-z-]*)/.exec(word)?.[1] ?? []);
  const unknown = flags.find(
    (flag) => flag !== 'help' && !command.options.some((option) => option.name() === flag),
  );
  return unknown && `no flag -${unknown}`;
}

test('every command that a message suggests exists, with its flags', async () => {
  const program = await buildProgram();
  // These are the name of a session, a sentence, a key's value, and inputs of hashes.
  const lines = suggestions().filter((line) => !/^keeper|^needs Node|^canary|^gossip:|^host key/.test(line));
  expect(lines.length).toBeGreaterThan(30);
  expect(problemOf(program, 'migrate run -source-id x')).toBe('no flag -source-id');
  expect(
    lines.flatMap((line) => (problemOf(program, line) ? `${line}: ${problemOf(program, line)}` : [])),
  ).toEqual([]);
}, 60_000);

test.each(['phase', 'run', 'finish'])(
  'migrate %s has the flags that the gates of its steps recommend',
  async (name) => {
    expect(
      problemOf(await buildProgram(), `migrate ${name} -skip GATE -without GATEWAY -reason TEXT`),
    ).toBeUndefined();
  },
  60_000,
);
