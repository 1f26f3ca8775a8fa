import { writeFileSync } from 'node:fs';
import { Command, InvalidArgumentError, Option } from 'commander';
import { faultKinds, groupFaultKinds, stagedKinds, type PlanLimits } from '../test/sim/lib/plan.ts';
import { runSeed, type RunResult } from '../test/sim/lib/run-seed.ts';
import { roam } from '../test/sim/lib/roam.ts';
import { watchIndexes } from '../test/sim/lib/watching.ts';

// `npm run sim`: runs seeds of the simulator one after the other, until a check fails.

type Faults = NonNullable<PlanLimits['faults']>;

interface Options {
  readonly seeds: number;
  readonly from: number;
  readonly seed?: string;
  readonly gateways?: number;
  readonly seconds?: number;
  readonly faults?: Faults;
  readonly lent?: boolean;
  readonly moves?: boolean;
  readonly shared?: boolean;
  readonly group?: boolean;
  readonly roaming?: boolean;
  readonly watching?: boolean;
  readonly soak?: boolean;
  readonly keepGoing?: boolean;
  readonly trace?: string;
  readonly verify?: boolean;
}

const allFaults = [...faultKinds, ...groupFaultKinds, ...Object.keys(stagedKinds)];

function whole(text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 0) throw new InvalidArgumentError('a whole number is wanted.');
  return value;
}

function kinds(text: string): Faults {
  const names = text === 'none' ? [] : text.split(',').map((name) => name.trim());
  const unknown = names.find((name) => !allFaults.includes(name));
  if (unknown !== undefined) {
    throw new InvalidArgumentError(`there is no fault "${unknown}". There are: ${allFaults.join(', ')}.`);
  }
  return names as Faults;
}

const program = new Command('npm run sim --')
  .description(
    'Runs fleets of real gateway machines on a virtual network and clock, with clients and many kinds of faults, and\n' +
      'checks what must hold at any time, eventually and in the end. The seed determines the fleet, the network, the\n' +
      'faults and the clients. The same seed always gives the same run, to the byte.',
  )
  .option('--seeds <n>', 'how many seeds to run', whole, 50)
  .option('--from <n>', 'the first of them', whole, 1)
  .option('--seed <text>', 'run this seed only; it may be any text')
  .option('--gateways <n>', 'fleets of this size instead of 3 to 9', whole)
  .option('--seconds <n>', 'virtual seconds with clients and faults, at most', whole)
  .option('--faults <list>', 'only these kinds, separated by commas, or "none"', kinds)
  .option('--lent', 'with a migration: zones that are lent to a source Consul and taken back')
  .option('--moves', 'with nothing but a migration, and faults that aim at its cutovers and ways back')
  .addOption(
    new Option('--shared', "as --moves, in one region, with the drills' clients that share keys").implies({
      moves: true,
    }),
  )
  .option('--group', 'with a group of three or five servers that owns the root zone')
  .option(
    '--roaming',
    'a group of three goes through every step, while clients change servers with every request',
  )
  .option(
    '--watching',
    'clients watch keys at all servers of a group, through `finish`, restarts and lost disks',
  )
  .option('--soak', 'run new seeds until stopped')
  .option('--keep-going', 'do not stop at the first seed that fails')
  .option('--trace <file>', 'write all events to a file, line by line (with --seed)')
  .option('--verify', 'run each seed twice and compare')
  .addHelpText(
    'after',
    `
Kinds of faults: ${allFaults.join(', ')}.

Examples:
  npm run sim                                  fifty seeds, with a line about each
  npm run sim -- --seed 17 --trace /tmp/17.txt one seed, and all of its events
  npm run sim -- --seeds 20 --gateways 30      larger fleets
  npm run sim -- --faults crash,partition-set  only these
  npm run sim -- --soak --keep-going           until you stop it

Exit code: 0 when all seeds passed, 1 when one failed. The command to run that seed again is printed.`,
  );

function limitsOf({ gateways, seconds, faults, lent, moves, shared, group }: Options): PlanLimits {
  return {
    ...(lent === true && { lent }),
    ...(moves === true && { moves }),
    ...(shared === true && { shared }),
    ...(group === true && { group }),
    ...(gateways !== undefined && { gatewaysMin: gateways, gatewaysMax: gateways }),
    ...(seconds !== undefined && { activeMsMax: Math.max(8000, seconds * 1000) }),
    ...(faults !== undefined && { faults }),
  };
}

/** The command that runs this seed again. */
function again(
  seed: string,
  { gateways, seconds, faults, lent, moves, shared, group, roaming, watching }: Options,
): string {
  const flags = [
    `--seed ${seed}`,
    roaming === true ? '--roaming' : '',
    watching === true ? '--watching' : '',
    lent === true ? '--lent' : '',
    moves === true ? '--moves' : '',
    shared === true ? '--shared' : '',
    group === true ? '--group' : '',
    gateways === undefined ? '' : `--gateways ${gateways}`,
    seconds === undefined ? '' : `--seconds ${seconds}`,
    faults === undefined ? '' : `--faults ${faults.join(',') || 'none'}`,
  ];
  return `npm run sim -- ${flags.filter((flag) => flag !== '').join(' ')}`;
}

function report(result: RunResult, wallMs: number, options: Options): void {
  const {
    plan,
    seed,
    problems,
    events,
    operations,
    virtualMs,
    faults,
    migration,
    ballots,
    holders,
    settledMs,
  } = result;
  const happened = Object.entries({
    ...faults,
    ...migration,
    ...(ballots > 0 && { ballots }),
    ...(holders > 0 && { holders }),
    ...(result.undecided.length > 0 && { undecided: result.undecided.join(' and ') }),
  });
  const faultText = happened.map(([kind, count]) => `${kind} ${count}`);
  const settled = settledMs === undefined ? 'never equal' : `equal after ${(settledMs / 1000).toFixed(0)} s`;
  console.log(
    `seed ${seed}: ${problems.length === 0 ? 'ok' : 'FAILED'}  ${plan.gateways} gateways, ${plan.regions} regions, ` +
      `${(virtualMs / 1000).toFixed(0)} s in ${wallMs.toFixed(0)} ms, ${events} events, ${operations} operations, ` +
      `${settled}; ${faultText.join(', ') || 'no faults'}`,
  );
  if (problems.length === 0) return;
  for (const problem of problems) console.log(`  ${problem.replaceAll('\n', '\n  ')}`);
  console.log(`\n  run it again: ${again(seed, options)} --trace /tmp/sim-${seed}.txt\n`);
}

async function main(options: Options): Promise<number> {
  const endless = options.soak === true;
  const first = endless ? Date.now() : options.from;
  const seeds = options.seed === undefined ? undefined : [options.seed];
  const started = performance.now();
  const run = options.roaming === true ? roam : options.watching === true ? watchIndexes : runSeed;
  const undecided: string[] = [];
  let failed = 0;
  let done = 0;
  for (let i = 0; seeds === undefined ? endless || i < options.seeds : i < seeds.length; i++) {
    const seed = seeds?.[i] ?? String(first + i);
    const begun = performance.now();
    const settings = { limits: limitsOf(options), freeze: true, verbose: options.trace !== undefined };
    const result = await run(seed, settings);
    const verdict =
      options.verify === true && (await run(seed, settings)).digest !== result.digest
        ? { ...result, problems: [...result.problems, 'a second run was different'] }
        : result;
    report(verdict, performance.now() - begun, options);
    done += 1;
    undecided.push(...result.undecided.map((history) => `${history} of seed ${seed}`));
    if (options.trace !== undefined) writeFileSync(options.trace, `${result.trace.join('\n')}\n`);
    if (verdict.problems.length === 0) continue;
    failed += 1;
    if (options.keepGoing !== true) break;
  }
  const minutes = (performance.now() - started) / 60_000;
  const open = undecided.length === 0 ? '' : `; ${undecided.length} undecided: ${undecided.join(', ')}`;
  console.log(`${done} seeds, ${failed} failed, ${(done / minutes).toFixed(0)} seeds a minute${open}`);
  return failed === 0 ? 0 : 1;
}

process.exitCode = await main(program.parse().opts<Options>());
