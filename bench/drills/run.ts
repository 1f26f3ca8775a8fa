import { existsSync, mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command, Option } from 'commander';
import { consulVersion } from '../../test/support/real-consul.ts';
import { sampleOf } from '../../test/support/seed.ts';
import { buildChecker } from './clients/history.ts';
import type { Drill, Outcome } from './drill.ts';
import { drills } from './drills.ts';
import { brokenPromises, head, missedGoals, row } from './table.ts';
import { inNamespaces, missing, namespacesProblem } from './namespaces.ts';

// `npm run drills`: see docs/development/drills.md.

const systems = ['grapevine', 'consul'] as const;
type System = (typeof systems)[number];

const command = new Command('npm run drills --')
  .description(
    'Injects one fault at a time into the reference fleet and into Consul, and prints what clients noticed.',
  )
  .argument('[name...]', 'drills, or the beginnings of their names, such as leader-disk; default: all')
  .addOption(new Option('--only <system>', 'leave out the rows of the other system').choices(systems))
  .option('--sample <n>', 'only that many of them, which GRAPEVINE_SEED chooses', Number)
  .option('--parallel <n>', 'how many fleets run at once; each needs about half a core', Number, 1)
  .addHelpText('after', `\nDrills: ${drills.map(({ name }) => name).join(', ')}.`)
  .addHelpText('after', '\nThe exit code is 1 if Grapevine broke a promise. Times are only reported.')
  .parse();
const { only, parallel, sample } = command.opts<{ only?: System; parallel: number; sample?: number }>();

function chosenDrills(names: readonly string[]): readonly Drill[] {
  for (const name of names)
    if (!drills.some((drill) => drill.name.startsWith(name)))
      command.error(`No drill is named "${name}". --help lists them.`);
  return sampleOf(
    drills.filter((drill) => names.length === 0 || names.some((name) => drill.name.startsWith(name))),
    sample,
  );
}

const problem = namespacesProblem('strace', 'go');
if (problem !== undefined) command.error(problem);

const results = mkdtempSync(join(tmpdir(), 'grapevine-drills-'));
const checker = buildChecker(results);

const notes: string[] = [];

/** Returns the row. All processes, mounts and links of the drill end with its namespaces. */
async function perform(drill: Drill, system: System): Promise<string | undefined> {
  const directory = join(results, `${drill.name}.${system}`);
  const script = join(import.meta.dirname, 'perform.ts');
  const { stderr } = await inNamespaces(script, [drill.name, system, checker], directory);
  if (!existsSync(join(directory, 'outcome.json'))) {
    notes.push(
      `FAILED ${drill.name}, ${system}: the drill did not reach its end: ${stderr.trim().split('\n')[0]}`,
    );
    process.exitCode = 1;
    return undefined;
  }
  const outcome = JSON.parse(readFileSync(join(directory, 'outcome.json'), 'utf8')) as Outcome;
  if (system === 'consul') return row(drill, `Consul ${consulVersion()}`, outcome);
  if (drill.mayLoseLocks !== undefined && outcome.lostLocks.length > 0)
    notes.push(`note   ${drill.name} may lose locks, because ${drill.mayLoseLocks.because}`);
  const broken = brokenPromises(drill, outcome);
  if (broken.length > 0) process.exitCode = 1;
  notes.push(...broken.map((text) => `FAILED ${drill.name}: ${text}`));
  notes.push(...missedGoals(drill, outcome).map((text) => `slow   ${drill.name}: ${text}`));
  return row(drill, 'Grapevine', outcome);
}

const queue = chosenDrills(command.args).flatMap((drill) => {
  const lacking = missing(...(drill.programs ?? []));
  if (lacking.length > 0) notes.push(`skipped ${drill.name}: not on the PATH: ${lacking.join(', ')}`);
  if (lacking.length > 0 && command.args.includes(drill.name)) process.exitCode = 1;
  return systems
    .filter((system) => lacking.length === 0 && (only ?? system) === system)
    .filter((system) => system === 'grapevine' || drill.hasNoConsulRow !== true)
    .map((system) => ({ drill, system }));
});

console.log(
  `${queue.length} runs of about a minute each. Logs and the details of each row are in ${results}.\n\n${head}`,
);
await Promise.all(
  Array.from({ length: parallel }, async () => {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      const printed = await perform(next.drill, next.system);
      if (printed !== undefined) console.log(printed);
    }
  }),
);
console.log(['', ...notes].join('\n'));
