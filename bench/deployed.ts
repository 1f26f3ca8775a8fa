import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runCommand } from '../test/support/agent-process.ts';
import type { ReferenceFleet } from '../test/support/reference/fleet.ts';
import type { Machine } from '../test/support/reference/machine.ts';
import { deploy, machineAt, type Place } from './deployment.ts';
import { seconds, type Side, sideBySide, warmUp } from './side-by-side.ts';
import { printHead, printRow } from './table.ts';
import { putScript, wrk } from './wrk.ts';

// The first part of `npm run bench`: gateways and Consul in the reference fleet. It needs wrk, dnsperf and strace.
//
//   GRAPEVINE_BENCH_ROWS    only rows whose name matches this regular expression

const directory = mkdtempSync(join(tmpdir(), 'bench-'));

type Load = (machine: Machine, token: string) => Promise<number>;

function http(path: string, connections: number, script?: string): Load {
  return async ({ url }, token) => {
    const headers = { 'X-Consul-Token': token };
    return (await wrk({ url: url + path, connections, seconds, headers, ...(script && { script }) }))
      .perSecond;
  };
}

function dns(type: string): Load {
  return async ({ address }) => {
    // dnsperf repeats its input only if that is a file.
    const file = join(directory, type);
    writeFileSync(file, `web.service.consul ${type}\n`);
    const args = `-s ${address} -p 8600 -l ${seconds} -q 32 -t 1 -d`.split(' ');
    const { stdout, stderr } = await runCommand('dnsperf', [...args, file]).catch(() => {
      throw new Error('dnsperf is not installed: "apt-get install dnsperf", then run this again');
    });
    if (!/NOERROR \d+ \(100/.test(stdout)) throw new Error(`dnsperf saw failures:\n${stdout}${stderr}`);
    return Number(/Queries per second:\s+([\d.]+)/.exec(stdout)?.[1]);
  };
}

const loads = {
  'GET, 64 connections': http('/v1/kv/bench/single', 64),
  'health of 31 instances': http('/v1/health/service/web?passing', 16),
  'PUT, 64 connections': http('/', 64, putScript),
  'PUT, 1 connection': http('/', 1, putScript),
  'DNS, A': dns('A'),
  'DNS, SRV': dns('SRV'),
};

interface Measurement {
  readonly name: string;
  readonly place: Place;
  readonly load: Load;
}

/** In times as fast as the other side. */
const goals: Readonly<Record<string, number>> = {
  'leader: GET, 64 connections': 1.6,
  'leader: health of 31 instances': 5,
  'leader: PUT, 64 connections': 1.3,
  'leader: PUT, 1 connection': 0.9,
  'leader: PUT, 1 connection, flushes of 2 ms': 1.2,
  'leader: DNS, A': 4,
  'leader: DNS, SRV': 4,
  'standby: PUT, 64 connections': 1.1,
  'agent: GET, 64 connections': 1.5,
  'agent: PUT, 64 connections': 1.1,
  'history: PUT, 64 connections': 0.8,
  'history: PUT, 1 connection': 0.8,
};
const wanted = new RegExp(process.env['GRAPEVINE_BENCH_ROWS'] ?? '');

/**
 * Starts both systems, prints the rows that are wanted, and stops them. `isOfHistory`: the gateways keep the history of keys, and
 * gateways without it take Consul's place.
 */
async function measure(
  flushDelayMs: number,
  all: readonly Measurement[],
  isOfHistory = false,
): Promise<void> {
  const measurements = all.filter(({ name }) => wanted.test(name));
  if (measurements.length === 0) return;
  const setting = { statsdPort: statsd.address().port, flushDelayMs };
  if (isOfHistory) {
    console.log();
    printHead(['history on', 'history off']);
  }
  const started: ReferenceFleet[] = [];
  const start = async (side: Side): Promise<ReferenceFleet> => {
    const fleet = await (isOfHistory
      ? deploy('gateway', { ...setting, keepsHistory: side === 'gateway' })
      : deploy(side, setting));
    started.push(fleet);
    return fleet;
  };
  try {
    const fleets = { gateway: await start('gateway'), consul: await start('consul') };
    for (const { name, place, load } of measurements) {
      const rate = async (side: Side): Promise<number> =>
        load(await machineAt(fleets[side], place), fleets[side].tokens.app);
      for (const side of ['gateway', 'consul'] as const) await warmUp(() => rate(side));
      const figures = await sideBySide('/s', 1, rate);
      const timesConsul = goals[name];
      const goal = timesConsul !== undefined && { goal: { timesConsul } };
      if (!printRow({ name, unit: '/s', ...figures, ...goal })) process.exitCode = 1;
    }
  } finally {
    await Promise.all(started.map((fleet) => fleet.close()));
  }
}

const statsd = createSocket('udp4').bind(0, '127.0.0.1');
await once(statsd, 'listening');
try {
  console.log('As deployed: three servers and a host each, TLS, a token under default deny, statsd.\n');
  printHead();
  await measure(
    0,
    (['leader', 'standby', 'agent'] as const).flatMap((place) =>
      Object.entries(loads).map(([work, load]) => ({ name: `${place}: ${work}`, place, load })),
    ),
  );
  const load = loads['PUT, 1 connection'];
  await measure(2, [{ name: 'leader: PUT, 1 connection, flushes of 2 ms', place: 'leader', load }]);
  const puts = ['PUT, 64 connections', 'PUT, 1 connection'] as const;
  await measure(
    0,
    puts.map((work) => ({ name: `history: ${work}`, place: 'leader', load: loads[work] })),
    true,
  );
  console.log();
} finally {
  rmSync(directory, { recursive: true });
  statsd.close();
}
