import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import type { AgentProcess } from '../test/support/agent-process.ts';
import { gatewayCommand, startGateway } from '../test/support/gateway-process.ts';
import { consulBinary, startRealConsul } from '../test/support/real-consul.ts';
import { median } from './percentiles.ts';

// `npm run bench -- start`, and a part of `npm run bench`: the processor time that a gateway and a real Consul take until
// their node is healthy, which is what test harnesses wait for, and that of a command that asks nothing. In turns on this
// machine; medians over the rounds (GRAPEVINE_BENCH_ROUNDS). Beside them an empty Node, the least that is possible.

const rounds = Number(process.env['GRAPEVINE_BENCH_ROUNDS'] ?? 5);

/** Of all threads that a process has, in milliseconds. */
function processorMs(pid: number): number {
  const threads = readdirSync(`/proc/${pid}/task`);
  const ns = threads.map((id) =>
    Number(readFileSync(`/proc/${pid}/task/${id}/schedstat`, 'utf8').split(' ')[0]),
  );
  return ns.reduce((sum, each) => sum + each, 0) / 1e6;
}

async function started(start: () => Promise<AgentProcess>): Promise<{ first: number; again: number }> {
  const agent = await start();
  try {
    const first = processorMs(agent.pid);
    await agent.restart();
    return { first, again: processorMs(agent.pid) };
  } finally {
    await agent.stop();
  }
}

function commandMs(command: string, ...args: readonly string[]): number {
  const script = 'TIMEFORMAT="%U %S"; time "$@" >/dev/null 2>&1';
  const said = execFileSync('bash', ['-c', `{ ${script}; } 2>&1`, 'time', command, ...args], {
    encoding: 'utf8',
  });
  return said.split(' ').reduce((sum, seconds) => sum + Number(seconds) * 1000, 0);
}

async function withoutCache<T>(work: () => Promise<T>): Promise<T> {
  process.env['NODE_DISABLE_COMPILE_CACHE'] = '1';
  try {
    return await work();
  } finally {
    delete process.env['NODE_DISABLE_COMPILE_CACHE'];
  }
}

const [node, ...program] = gatewayCommand();
const rows = {
  'first start of all, nothing compiled': { gateway: [] as number[], consul: [] as number[] },
  'start without data': { gateway: [] as number[], consul: [] as number[] },
  restart: { gateway: [] as number[], consul: [] as number[] },
  version: { gateway: [] as number[], consul: [] as number[] },
  'an empty Node': { gateway: [] as number[], consul: [] as number[] },
};
// Agents do not keep a process alive that waits for their end.
const alive = setInterval(() => {}, 1000);
for (let round = 0; round < rounds; round++) {
  const bare = await withoutCache(() => started(startGateway));
  const gateway = await started(startGateway);
  const consul = await started(startRealConsul);
  rows['first start of all, nothing compiled'].gateway.push(bare.first);
  rows['start without data'].gateway.push(gateway.first);
  rows['start without data'].consul.push(consul.first);
  rows.restart.gateway.push(gateway.again);
  rows.restart.consul.push(consul.again);
  rows.version.gateway.push(commandMs(node, ...program, 'version'));
  rows.version.consul.push(commandMs(consulBinary(), 'version'));
  rows['an empty Node'].gateway.push(commandMs(node, '-e', '0'));
}
clearInterval(alive);

const figure = (values: readonly number[]): string =>
  values.length === 0 ? '' : `${median(values).toFixed(0)} ms`;
console.log(`\n${'processor time'.padEnd(50)} ${'gateway'.padStart(12)} ${'Consul'.padStart(12)}`);
for (const [name, { gateway, consul }] of Object.entries(rows)) {
  console.log(`${name.padEnd(50)} ${figure(gateway).padStart(12)} ${figure(consul).padStart(12)}`);
}
