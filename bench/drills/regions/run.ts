import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { consulVersion } from '../../../test/support/real-consul.ts';
import { inNamespaces, namespacesProblem } from '../namespaces.ts';
import type { Cell } from './perform.ts';

// `npm run chaos -- regions`: see docs/development/drills.md.

const command = new Command('npm run chaos -- regions')
  .description(
    'Uses a healthy region of three, beside a Consul federation, while the links of another region fail.',
  )
  .addHelpText('after', '\nThe exit code is 1 if something fails that docs/consistency.md does not list.')
  .parse();
const problem = namespacesProblem();
if (problem !== undefined) command.error(problem);

const results = mkdtempSync(join(tmpdir(), 'grapevine-regions-'));
const notes: string[] = [];

async function perform(system: string): Promise<readonly Cell[]> {
  const directory = join(results, system);
  const { code, stderr } = await inNamespaces(join(import.meta.dirname, 'perform.ts'), [system], directory);
  if (code !== 0)
    notes.push(`FAILED ${system}: the drill did not reach its end: ${stderr.trim().split('\n')[0]}`);
  return JSON.parse(readFileSync(join(directory, 'cells.json'), 'utf8')) as Cell[];
}

console.log(`This takes about five minutes. Logs and all failures are in ${results}.`);
const [grapevine, consul] = await Promise.all([perform('grapevine'), perform('consul')]);
const faults = [...new Set(grapevine.map(({ fault }) => fault))];
const print = (...texts: readonly string[]): void => console.log(`| ${texts.join(' | ')} |`);

console.log(`\nEach cell is Grapevine / Consul ${consulVersion()}.\n`);
print('at a host in us', ...faults);
print('---', ...faults.map(() => '---'));
for (const name of new Set(grapevine.map(({ operation }) => operation))) {
  const row = [...grapevine, ...consul].filter(({ operation }) => operation === name);
  const text = (fault: string): string =>
    row
      .filter((cell) => cell.fault === fault)
      .map(({ failures }) => (failures.length === 0 ? 'ok' : 'fails'))
      .join(' / ');
  print(name, ...faults.map(text));
}
for (const { fault, operation, mayFail, failures, tries } of grapevine)
  if (!mayFail && failures.length > 0)
    notes.push(`FAILED ${fault}, ${operation}: ${failures.length} of ${tries} times, first ${failures[0]}`);
console.log(['', ...notes].join('\n'));
if (notes.length > 0) process.exitCode = 1;
