import { randomInt } from 'node:crypto';
import { Command, InvalidArgumentError } from 'commander';
import { outlastTombstones } from '../test/migration/proof/reaped-tombstones.ts';
import { runMigrationChaos } from '../test/migration/proof/chaos.ts';
import { runCutovers } from '../test/migration/proof/cutovers.ts';

// `npm run chaos -- migration`: moves a real Consul forth and back under load and faults, until it finds a problem.

interface Options {
  readonly minutes: number;
  readonly roundSeconds: number;
  readonly seed?: string;
  readonly cutovers?: number;
  readonly reaped?: boolean;
}

function positive(text: string): number {
  const value = Number(text);
  if (!(value > 0)) throw new InvalidArgumentError('a number above 0 is wanted.');
  return value;
}

const options = new Command('npm run chaos -- migration')
  .description(
    'Starts a real Consul of three servers, three gateways, and clients at all six. Walks a prefix and the rest of the ' +
      'keys through the phases, forth and back, by the command line. Meanwhile it kills gateways and leaders, cuts ' +
      'connections, stops servers, restores snapshots, deletes directories and takes rights away. Then it compares what ' +
      'every gateway and server shows with what clients were told.',
  )
  .option('--minutes <n>', 'how long in all', positive, 10)
  .option('--round-seconds <n>', 'how long faults go on before a prefix is walked to final', positive, 150)
  .option('--seed <text>', 'of the first round; steps and faults follow from it, their exact moments do not')
  .option(
    '--reaped',
    'instead: delete keys while gateways are away, until Consul has reaped the tombstones (17 minutes)',
  )
  .option(
    '--cutovers <n>',
    'instead: so many cutovers and ways back, with locks held and gateways killed',
    positive,
  )
  .parse()
  .opts<Options>();

const endMs = Date.now() + options.minutes * 60_000;
let seed = options.seed ?? String(randomInt(1_000_000));
let startedMs = Date.now();
const log = (text: string): void =>
  console.log(`${((Date.now() - startedMs) / 1000).toFixed(1).padStart(6)} s  ${text}`);
if (options.reaped === true || options.cutovers !== undefined) {
  // Waiting for an agent does not keep this process running.
  setInterval(() => {}, 60_000);
  const { cutovers } = options;
  const problems = await (cutovers === undefined ? outlastTombstones(log) : runCutovers(seed, cutovers, log));
  for (const problem of problems) console.log(`  ${problem}`);
  process.exit(problems.length === 0 ? 0 : 1);
}
while (Date.now() < endMs) {
  startedMs = Date.now();
  log(`seed ${seed}`);
  const ms = Math.min(options.roundSeconds * 1000, endMs - startedMs);
  const problems = await runMigrationChaos({ seed, ms, log });
  console.log(problems.length === 0 ? `seed ${seed}: nothing found` : `seed ${seed}: FOUND`);
  for (const problem of problems) console.log(`  ${problem}`);
  if (problems.length > 0) {
    process.exitCode = 1;
    break;
  }
  seed = String(randomInt(1_000_000));
}
