import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

// Behind `npm run sim`, `chaos` and `bench`. A first argument such as `agents` chooses the program, and the other arguments
// go to that program: `npm run sim -- agents --seeds 5`. Without one, the program under '' runs.

const programs: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  sim: {
    '': 'scripts/sim.ts',
    agents: 'scripts/sim-agents.ts',
    datacenters: 'scripts/sim-datacenters.ts',
    'lock-stages': 'scripts/lock-stages.ts',
    properties: 'scripts/soak.ts',
    regions: 'scripts/sim-regions.ts',
  },
  chaos: {
    'hasty-operator': 'bench/drills/hasty/run.ts',
    endurance: 'scripts/endurance.ts',
    'reaped-tombstones': 'scripts/reaped-tombstones.ts',
    regions: 'bench/drills/regions/run.ts',
    cut: 'bench/drills/cut/run.ts',
  },
  bench: {
    '': 'bench/run.ts',
    deployed: 'bench/deployed.ts',
    agents: 'bench/agents.ts',
    breadth: 'bench/breadth/run.ts',
    growth: 'bench/growth/run.ts',
    large: 'bench/large/run.ts',
    migration: 'bench/migration/run.ts',
    parsers: 'bench/parsers/run.ts',
    soak: 'bench/soak.ts',
    start: 'bench/start.ts',
    wan: 'bench/wan/run.ts',
  },
};

const [script = '', ...args] = process.argv.slice(2);
const choices = programs[script] ?? {};
const name = args[0] === undefined || args[0].startsWith('-') ? '' : (args.shift() ?? '');
const names = Object.keys(choices).filter(Boolean).join(', ');
const file = choices[name];
if (file === undefined) {
  const lacks = name === '' ? 'needs the name of a program' : `has no program "${name}"`;
  console.error(`"npm run ${script}" ${lacks}. There are: ${names}.`);
  process.exit(2);
}
if (name === '' && args.includes('--help')) {
  console.log(`npm run ${script} -- NAME runs another program: ${names}.\n`);
  // It has no flags, and would start its twenty minutes.
  if (script === 'bench') process.exit(0);
}
// tsx wraps the creation of every closure, which slows the simulator down.
const loader = script === 'sim' ? [] : ['--import=tsx'];
// Gateways inherit this, and so are measured with the settings for memory that the unit ships.
const shipped =
  /^Environment=(.*)/m.exec(readFileSync('deploy/systemd/grapevine.service', 'utf8'))?.[1] ?? '';
const settings = [...shipped.matchAll(/(\w+)=(\S+)/g)].map(([, key = '', value]) => [key, value] as const);
const env = { ...(script === 'bench' && Object.fromEntries(settings)), ...process.env };
process.exit(spawnSync(process.execPath, [...loader, file, ...args], { stdio: 'inherit', env }).status ?? 1);
