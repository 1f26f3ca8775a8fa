import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { Command } from 'commander';
import { plantedFaults, type PlantedFault } from '../test/planted/faults.ts';
import { sampleOf } from '../test/support/seed.ts';
import { consulIsAtLeast } from '../test/support/real-consul.ts';

const command = new Command('npm run planted --')
  .description(
    'Puts faults that gateways have had back into a copy of the code, one at a time. A test or a seed of the simulator ' +
      'must fail with the fault, and pass without it. Needs a real Consul, as the tests do.',
  )
  .argument('[text...]', 'only faults with one of these in their names')
  .option('--sample <n>', 'only that many of them, which GRAPEVINE_SEED chooses', Number)
  .parse();
const wanted = command.args;
const chosen = sampleOf(
  plantedFaults.filter(({ name }) => wanted.length === 0 || wanted.some((text) => name.includes(text))),
  command.opts<{ sample?: number }>().sample,
);

const seedsMax = 100;
const copy = mkdtempSync(join(tmpdir(), 'grapevine-planted-'));

function node(...args: readonly string[]): { readonly isOk: boolean; readonly output: string } {
  const { status, stdout, stderr } = spawnSync(process.execPath, args, {
    cwd: copy,
    encoding: 'utf8',
    maxBuffer: 64 << 20,
  });
  return { isOk: status === 0, output: stdout + stderr };
}

function runTests([file, title]: readonly [string, string]): ReturnType<typeof node> {
  // These tests start no process.
  if (!/^(group|node|sim)\//.test(file)) {
    const built = node('scripts/build.ts');
    if (!built.isOk) throw new Error(built.output);
  }
  const flags = ['--runInBand', '--forceExit', '--testTimeout=120000', '-t', title];
  return node('node_modules/jest/bin/jest.js', `test/${file}.test.ts`, ...flags);
}

const soundResults = new Map<string, boolean>();

function passesWithoutFault(tests: readonly [string, string]): boolean {
  const isOk = soundResults.get(tests.join()) ?? runTests(tests).isOk;
  soundResults.set(tests.join(), isOk);
  return isOk;
}

/** Answers what caught the fault; undefined: nothing did, or it fails without the fault, too. */
function catcherOf({
  file,
  change: [text, faulty],
  caughtBy,
  simulatorFlags = ['--moves', '--gateways', '3'],
}: PlantedFault): string | undefined {
  const simulate = (...args: readonly string[]): ReturnType<typeof node> =>
    node('scripts/sim.ts', ...simulatorFlags, ...args);
  const path = join(copy, file);
  const sound = readFileSync(path, 'utf8');
  writeFileSync(path, sound.replace(text, faulty));
  const { output } = caughtBy === 'simulator' ? simulate('--seeds', `${seedsMax}`) : runTests(caughtBy);
  writeFileSync(path, sound);
  if (caughtBy !== 'simulator') {
    const seed = /^\s+(seed \S+: .{0,100})/m.exec(output)?.[1];
    return /^Tests:\s+\d+ failed/m.test(output) && passesWithoutFault(caughtBy)
      ? `test/${caughtBy[0]}${seed === undefined ? '' : `, ${seed}`}`
      : undefined;
  }
  const [, seed, problem = ''] = /^seed (\d+): FAILED.*\n\s*(.*)/m.exec(output) ?? [];
  return seed !== undefined && simulate('--seed', seed).isOk
    ? `${simulatorFlags.join(' ')} --seed ${seed}: ${problem.slice(0, 100)}`
    : undefined;
}

try {
  const files = execFileSync('git', ['ls-files', '-co', '--exclude-standard'], { encoding: 'utf8' });
  for (const file of files.trim().split('\n')) cpSync(file, join(copy, file));
  symlinkSync(resolve('node_modules'), join(copy, 'node_modules'));
  for (const fault of chosen) {
    if (fault.since !== undefined && !consulIsAtLeast(fault.since)) {
      console.log(`skipped: ${fault.name} (needs Consul ${fault.since} in CONSUL_BIN)`);
      continue;
    }
    const catcher = catcherOf(fault);
    console.log(catcher === undefined ? `NOT CAUGHT: ${fault.name}` : `caught: ${fault.name} (${catcher})`);
    if (catcher === undefined) process.exitCode = 1;
  }
} finally {
  rmSync(copy, { recursive: true, force: true });
}
