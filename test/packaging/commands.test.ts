import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { Command } from 'commander';
import { buildProgram } from '../../cli/main.ts';
import { projectRoot } from '../support/agent-process.ts';
import { currentPages } from '../support/manual.ts';

const root = projectRoot();
const pages = currentPages();

test('every command line of the documents names a command and flags that exist', async () => {
  const problems: string[] = [];
  let found = 0;
  for (const page of pages) {
    for (const words of commandLines(readFileSync(join(root, page), 'utf8'))) {
      found += 1;
      const problem = await problemOf(words);
      if (problem !== undefined) problems.push(`${page}: ${words.join(' ')}: ${problem}`);
    }
  }
  expect(found).toBeGreaterThan(100);
  expect(problems).toEqual([]);
});

/** The words after `grapevine` or `consul`, of each time that one is called in shell commands or in running text. */
function commandLines(page: string): readonly (readonly string[])[] {
  const blocks = [...page.matchAll(/^ *```(?:sh|console)\n([\s\S]*?)^ *```/gm)].flatMap(([, block = '']) =>
    block.replaceAll('\\\n', ' ').split('\n'),
  );
  const inline = [
    ...page.replaceAll(/^ *```[\s\S]*?^ *```/gm, '').matchAll(/`((?:grapevine|consul) [^`]+)`/g),
  ].map(([, text = '']) => text.replaceAll('\n', ' '));
  return [...blocks, ...inline].flatMap((line) =>
    // Not a comment, and no file's group, Helm release or block of the configuration, which have the same names.
    [
      ...line
        .replace(/(^|\s)#.*/, '')
        .matchAll(/(?:^|[\s;|&$(])(?<! -g |helm upgrade )(?:(?:grapevine|consul)\s+)+([^|;&>){]+)/g),
    ].map(([, rest = '']) => wordsOf(rest)),
  );
}

/** Splits a line as a shell does, as far as the documents use that. */
function wordsOf(line: string): readonly string[] {
  return [...line.matchAll(/(?:"[^"]*"|'[^']*'|[^\s"'])+/g)].map(([word]) => word);
}

async function problemOf(words: readonly string[]): Promise<string | undefined> {
  let command: Command = await buildProgram(words[0]);
  let rest = words[0] === 'help' ? words.slice(1) : words;
  for (;;) {
    const [name = ''] = rest;
    const next = command.commands.find((each) => each.name() === name || each.aliases().includes(name));
    if (next === undefined) break;
    [command, rest] = [next, rest.slice(1)];
  }
  // `report show|html|diff` and `migrate …` stand for several.
  const [first = '…'] = rest;
  if (command.commands.length > 0 && !/[|…*]|^-|^[A-Z]/.test(first)) return `there is no command ${first}`;
  const known = new Set(command.options.flatMap(({ long, short }) => [long, short].map(bare)));
  return rest
    .filter((word) => /^--?[a-z]/.test(word))
    .map((word) => bare(word.split('=')[0]))
    .filter((flag) => !known.has(flag) && flag !== 'help' && flag !== 'h')
    .map((flag) => `there is no flag -${flag}`)[0];
}

function bare(flag: string | undefined): string {
  return (flag ?? '').replace(/^--?/, '');
}
