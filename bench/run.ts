import { spawnSync } from 'node:child_process';
import { startGateway } from '../test/support/gateway-process.ts';
import { startRealConsul } from '../test/support/real-consul.ts';
import type { AgentProcess } from '../test/support/agent-process.ts';
import { blockedClients } from './blocked-clients.ts';
import { fillForBench } from './fill.ts';
import { longestHoldMs, untilNothingHeld } from './held.ts';
import { joiningMs } from './joining.ts';
import { fillTree, stopOthers, treeScenarios } from './large-tree.ts';
import { residentMib } from './memory.ts';
import { rateWarmUps, rounds, seconds, sideBySide } from './side-by-side.ts';
import { watchStolenTime } from './stolen.ts';
import { type Goal, printHead, printRow, type Row } from './table.ts';
import { putScript, wrk } from './wrk.ts';

// `npm run bench`: gateways and the Consul of CONSUL_BIN take turns under the same load: first as they are deployed, then as one
// durable server each. It takes about twenty minutes on a machine that does nothing else.
//
//   GRAPEVINE_BENCH_ROUNDS    how many rounds (5)
//   GRAPEVINE_BENCH_SECONDS   how long each of them takes (1)
//   GRAPEVINE_BENCH_ONLY      only rows whose name has this text in it, or one of the parts below

const deployed = ['bench/deployed.ts'];
/** What runs after the rows, each in a process of its own. */
const parts: Readonly<Record<string, readonly string[]>> = {
  holds: ['bench/holds.ts', '100000'],
  crowds: ['bench/crowds.ts'],
  writes: ['bench/migration/run.ts', '--variant=plain', '--phase=shadow,local-reads'],
  permissions: ['bench/permissions.ts'],
  start: ['bench/start.ts'],
  idle: ['bench/idle.ts'],
};
/** These take minutes and gigabytes, so they run only when they are named. */
const largeParts: typeof parts = {
  million: ['bench/holds.ts', '100000', '1000000'],
  simulated: ['--max-old-space-size=16384', '--max-semi-space-size=64', 'bench/sim-scale.ts'],
};

interface Target {
  readonly name: 'gateway' | 'consul';
  readonly agent: AgentProcess;
}

interface Scenario {
  readonly name: string;
  readonly unit: Row['unit'];
  readonly goal: Goal;
  /** Rounds that do not count. Default: none. */
  readonly warmUps?: number;
  measure(agent: AgentProcess): Promise<number>;
}

const only = process.env['GRAPEVINE_BENCH_ONLY'] ?? '';

function load(
  name: string,
  timesConsul: number,
  path: string,
  connections: number,
  script?: string,
): Scenario {
  return {
    name,
    unit: '/s',
    goal: { timesConsul },
    warmUps: rateWarmUps,
    measure: async ({ url }) => {
      const options = { url: `${url}${path}`, connections, seconds };
      return (await wrk(script === undefined ? options : { ...options, script })).perSecond;
    },
  };
}

const scenarios: readonly Scenario[] = [
  load('GET one key, 64 connections', 1.5, '/v1/kv/bench/single', 64),
  load('PUT 1,000 keys, 64 connections', 2.2, '/', 64, putScript),
  load('PUT 1,000 keys, 1 connection', 1, '/', 1, putScript),
  load('?recurse of 100 keys, 64 connections', 1, '/v1/kv/tree/?recurse', 64),
  load('health of a 31-instance service, 64 connections', 3, '/v1/health/service/web', 64),
  {
    name: '10,000 clients blocked on one key, all answered',
    unit: 'ms',
    goal: { timesConsul: 2 },
    measure: async ({ httpPort }) => (await blockedClients(httpPort, 10_000)).allMs,
  },
  ...treeScenarios,
];

const joining: Omit<Row, 'gateway'> = {
  name: 'a new gateway takes 100,000 keys',
  unit: 'ms',
  goal: { atMost: 5000 },
};

async function compare(scenario: Scenario, gateway: Target, consul: Target): Promise<boolean> {
  const { name, unit, goal, warmUps = 0 } = scenario;
  await untilNothingHeld(gateway.agent);
  let heldMs = 0;
  const { ratio, ...figures } = await sideBySide(unit, warmUps, async (side, counts) => {
    const figure = await scenario.measure({ gateway, consul }[side].agent);
    if (counts && side === 'gateway') heldMs = Math.max(heldMs, await longestHoldMs(gateway.agent));
    return figure;
  });
  return printRow({
    name,
    unit,
    goal,
    held: `${heldMs.toFixed(1)} ms`,
    ...figures,
    ...('timesConsul' in goal && { ratio }),
  });
}

function compareMemory(name: string, gateway: Target, consul: Target, goal?: Goal): boolean {
  const [ours, theirs] = [residentMib(gateway.agent.pid), residentMib(consul.agent.pid)];
  const compared = { gateway: ours, consul: theirs, ratio: theirs / ours };
  return printRow({ name, unit: 'MiB', ...(goal && { goal }), ...compared });
}

/** Answers whether all goals were reached. */
async function againstConsul(): Promise<boolean> {
  const gateway: Target = { name: 'gateway', agent: await startGateway({ args: ['-log-level=warn'] }) };
  const consul: Target = { name: 'consul', agent: await startRealConsul({ args: ['-log-level=warn'] }) };
  try {
    for (const { agent } of [gateway, consul]) await fillForBench(agent.url);
    console.log(
      `${rounds} rounds of ${seconds} s each; medians. Ratio: how many times as good as Consul, so more is better.\n` +
        'Held: for how long the gateway served nobody at once, at most.\n',
    );
    printHead();
    let reached = compareMemory('resident memory, idle', gateway, consul);
    for (const scenario of scenarios) {
      if (scenario.name.includes(only)) reached = (await compare(scenario, gateway, consul)) && reached;
    }
    stopOthers();
    if (joining.name.includes(only)) {
      await fillTree(gateway.agent);
      reached = printRow({ ...joining, gateway: await joiningMs(gateway.agent) }) && reached;
    }
    return compareMemory('resident memory after all that', gateway, consul, { timesConsul: 1 }) && reached;
  } finally {
    stopOthers();
    await Promise.all([gateway.agent.stop(), consul.agent.stop()]);
  }
}

/** Runs a part to its end. Answers whether all its goals were reached. */
function run(name: string, args: readonly string[]): boolean {
  const env = { ...process.env, GRAPEVINE_BENCH_ONLY: name };
  return spawnSync(process.execPath, ['--import', 'tsx', ...args], { stdio: 'inherit', env }).status === 0;
}

const printStolenTime = watchStolenTime();
const chosen = { deployed, ...parts, ...largeParts }[only];
const results = only === '' ? [run('deployed', deployed)] : [];
results.push(chosen === undefined ? await againstConsul() : run(only, chosen));
if (only === '') results.push(...Object.entries(parts).map(([name, args]) => run(name, args)));
printStolenTime();
if (results.includes(false)) process.exitCode = 1;
