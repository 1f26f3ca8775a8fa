import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runCommand, type AgentProcess } from '../test/support/agent-process.ts';
import { TestAuthority } from '../test/support/certificates.ts';
import { appToken, Deployment, httpsUrl, type Place } from './deployment.ts';
import { seconds, sideBySide, warmUp } from './side-by-side.ts';
import { printHead, printRow } from './table.ts';
import { putScript, wrk } from './wrk.ts';

// The first part of `npm run bench`: gateways and Consul as they are deployed. It needs wrk and dnsperf.
//
//   GRAPEVINE_BENCH_ROWS    only rows whose name matches this regular expression

const directory = mkdtempSync(join(tmpdir(), 'bench-'));

type Load = (agent: AgentProcess) => Promise<number>;

function http(path: string, connections: number, script?: string): Load {
  const headers = { 'X-Consul-Token': appToken };
  return async (agent) =>
    (
      await wrk({
        url: `${httpsUrl(agent)}${path}`,
        connections,
        seconds,
        headers,
        ...(script && { script }),
      })
    ).perSecond;
}

function dns(type: string): Load {
  return async ({ ports }) => {
    // dnsperf repeats its input only if that is a file.
    const file = join(directory, type);
    writeFileSync(file, `web.service.consul ${type}\n`);
    const args = `-s 127.0.0.1 -p ${ports.dns} -l ${seconds} -q 32 -t 1 -d`.split(' ');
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
/** At the leader, in times as fast as Consul. */
const goals: Readonly<Record<keyof typeof loads, number>> = {
  'GET, 64 connections': 1.3,
  'health of 31 instances': 5,
  'PUT, 64 connections': 1.3,
  'PUT, 1 connection': 0.55,
  'DNS, A': 4,
  'DNS, SRV': 4,
};
const places: readonly Place[] = ['leader', 'standby', 'agent'];
const wanted = new RegExp(process.env['GRAPEVINE_BENCH_ROWS'] ?? '');

const statsd = createSocket('udp4').bind(0, '127.0.0.1');
await once(statsd, 'listening');
const authority = new TestAuthority();
const setting = { ...authority.issue('bench'), statsdPort: statsd.address().port };
const sides = { gateway: new Deployment('gateway', setting), consul: new Deployment('consul', setting) };
try {
  await Promise.all([sides.gateway.start(), sides.consul.start()]);
  console.log('As deployed: three servers and an agent each, TLS, a token under default deny, statsd.\n');
  printHead();
  for (const place of places) {
    for (const work of Object.keys(loads) as (keyof typeof loads)[]) {
      const name = `${place}: ${work}`;
      if (!wanted.test(name)) continue;
      for (const side of Object.values(sides)) await warmUp(async () => loads[work](await side.at(place)));
      const figures = await sideBySide('/s', 1, async (side) => loads[work](await sides[side].at(place)));
      const goal = place === 'leader' && { goal: { timesConsul: goals[work] } };
      if (!printRow({ name, unit: '/s', ...figures, ...goal })) process.exitCode = 1;
    }
  }
  console.log();
} finally {
  await Promise.all([sides.gateway.stop(), sides.consul.stop()]);
  authority.remove();
  rmSync(directory, { recursive: true });
  statsd.close();
}
