import { Command } from 'commander';
import { runLightSeed } from '../test/sim/light/run.ts';

const options = new Command('npm run sim -- agents')
  .description(
    'Runs real gateways and the links of light agents in virtual time, with crashes, stalls, cuts, late requests and wrong\n' +
      'clocks. No host that reaches a gateway may turn critical, a dead one must within 12 s, and every replica must end with\n' +
      "each agent's state. Exit code 1 if a seed fails.",
  )
  .option('--hosts <n>', 'light agents', Number, 10_000)
  .option('--gateways <n>', 'at least 4', Number, 10)
  .option('--seeds <n>', 'how many seeds to run', Number, 1)
  .option('--from <n>', 'the first of them', Number, 1)
  .parse()
  .opts<{ hosts: number; gateways: number; seeds: number; from: number }>();

for (let seed = options.from; seed < options.from + options.seeds; seed++) {
  const { problems, faults, attachments, deadChecks, virtualMs } = await runLightSeed({
    ...options,
    seed: String(seed),
  });
  console.log(
    `seed ${seed}: ${problems.length === 0 ? 'passed' : 'FAILED'}: ${Math.round(virtualMs / 1000)} virtual seconds, ` +
      `${attachments} attachments, dead hosts checked ${deadChecks.silent} times, and ${deadChecks.stranded} times with a dead gateway`,
  );
  if (problems.length === 0) continue;
  for (const line of [...faults, ...problems]) console.log(`  ${line}`);
  process.exitCode = 1;
}
