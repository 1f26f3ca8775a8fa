import type { Command } from 'commander';
import { addConsulCommand } from './consul/command.ts';
import { Misuse } from '../compat/client/failure.ts';
import { programName } from '../compat/client/program-name.ts';

export function registerCompletion(program: Command): void {
  addConsulCommand<object>(program, 'completion', {
    summary: 'Let a shell complete commands and flags',
    description: 'Prints what makes a shell complete the commands and flags of this program.',
    operands: 'bash|zsh|fish',
    asks: 'nobody',
    after: `Examples:
  $ grapevine completion bash >> ~/.bashrc
  $ grapevine completion zsh >> ~/.zshrc
  $ grapevine completion fish > ~/.config/fish/completions/grapevine.fish`,
    run: ({ operands }) => {
      const [shell = '', ...more] = operands;
      const script = Object.hasOwn(scripts, shell) ? scripts[shell] : undefined;
      if (script === undefined || more.length > 0) throw new Misuse('Name one shell: bash, zsh or fish.');
      const text = script(programName());
      return Promise.resolve({ text, json: { Script: text } });
    },
  });
}

/** Each shell's script passes the line to the program in $COMP_LINE, as bash's `complete -C` does, and takes one candidate a line. */
const scripts: Readonly<Record<string, (name: string) => string>> = {
  bash: (name) => `complete -o default -C ${name} ${name}`,
  zsh: (name) =>
    `autoload -U +X compinit && compinit\nautoload -U +X bashcompinit && bashcompinit\ncomplete -o default -C ${name} ${name}`,
  fish: (name) =>
    `complete -c ${name} -a '(COMP_LINE=(commandline -cp | string collect) COMP_POINT= ${name})'`,
};

/** Prints what can stand in place of the last word of the line, up to the cursor. */
export async function printCandidates(
  line: string,
  point: string | undefined,
  names: readonly string[],
  build: (name: string) => Promise<Command>,
): Promise<number> {
  const typed =
    point === undefined || point === '' ? line : Buffer.from(line).subarray(0, Number(point)).toString();
  const [, ...words] = typed.trimStart().split(/\s+/);
  const last = words.pop() ?? '';
  for (const candidate of await candidates(words, last, names, build)) {
    if (candidate.startsWith(last)) console.log(candidate);
  }
  return 0;
}

async function candidates(
  words: readonly string[],
  last: string,
  names: readonly string[],
  build: (name: string) => Promise<Command>,
): Promise<readonly string[]> {
  const [name = '', ...more] = words;
  if (words.length === 0) return [...names, 'help'].toSorted();
  if (name === 'help' && more.length === 0) return names;
  const path = name === 'help' ? more : words;
  if (!names.includes(path[0] ?? '')) return [];
  let command = await build(path[0] ?? '');
  for (const word of path) {
    const next = command.commands.find((each) => each.name() === word || each.aliases().includes(word));
    if (next === undefined) break;
    command = next;
  }
  // A flag is completed with one dash or two, as the user began it.
  const dashes = last.startsWith('--') ? '--' : '-';
  if (last.startsWith('-')) return command.options.map((option) => `${dashes}${option.name()}`).toSorted();
  return command.commands.map((each) => each.name()).toSorted();
}
