import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { connect, createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { GatewayClient } from '../compat/light/host/gateway-client.ts';
import { systemPorts } from '../compat/checks/runner-ports.ts';
import { GatewayLink } from '../compat/light/gateway-link.ts';
import type { HostState } from '../compat/light/protocol.ts';
import { startAgent, type AgentProcess } from '../test/support/agent-process.ts';
import { startConsulHost } from '../test/support/consul-host.ts';
import { FleetClient } from '../test/support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../test/support/gateway-process.ts';
import { consulVersion, startRealConsul, type RealConsul } from '../test/support/real-consul.ts';
import { until } from '../test/support/until.ts';
import { residentMib } from './memory.ts';
import { fill } from './migration/keys.ts';
import { GatewayList } from '../compat/light/gateway-list.ts';

// What a light agent costs its host, beside a real Consul client agent, and what many of them cost one gateway.

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '50000' },
    agents: { type: 'string', default: '2000' },
    // So many agents start at once.
    batch: { type: 'string', default: '50' },
    seconds: { type: 'string', default: '20' },
  },
});
const [keys, agents, seconds] = [Number(values.keys), Number(values.agents), Number(values.seconds)];

const secret = `secret-${randomUUID()}`;
const restMs = 3000;
const row = (...cells: readonly string[]): void => console.log(`| ${cells.join(' | ')} |`);
const kb = (bytes: number): string => `${(bytes / 1000).toFixed(1)} kB`;

async function hasSecret(url: string): Promise<boolean> {
  const response = await fetch(`${url}/v1/kv/other/host?raw`).catch(() => undefined);
  return (await response?.text()) === secret;
}

async function filled<T extends AgentProcess>(server: T): Promise<T> {
  await fill(server.url, keys);
  await fetch(`${server.url}/v1/kv/other/host`, { method: 'PUT', body: secret });
  return server;
}

/** The figures of an agent that starts without data. `received`: bytes so far. */
async function hostFigures(
  start: () => Promise<AgentProcess>,
  received: (agent: AgentProcess) => number,
): Promise<readonly string[]> {
  const startMs = performance.now();
  const agent = await start();
  await until(() => hasSecret(agent.url));
  const firstMs = performance.now() - startMs;
  await sleep(restMs);
  const files = readdirSync(agent.dataDir, { recursive: true, encoding: 'utf8' })
    .map((name) => join(agent.dataDir, name))
    .filter((file) => statSync(file).isFile())
    .map((file) => readFileSync(file));
  return [
    files.some((bytes) => bytes.includes(secret)) ? 'found' : 'none',
    kb(files.reduce((sum, { length }) => sum + length, 0)),
    kb(received(agent)),
    `${residentMib(agent.pid).toFixed(0)} MiB`,
    `${(firstMs / 1000).toFixed(1)} s`,
  ];
}

/** Bytes that a watching host receives when one of 1,000 instances changes. */
async function changeBytes(
  server: AgentProcess,
  host: AgentProcess,
  received: () => number,
): Promise<number> {
  const [writer, watcher] = [new FleetClient(server.url), new FleetClient(host.url)];
  const register = (n: number, Port: number): Promise<unknown> =>
    writer.json('/v1/catalog/register', {
      Node: `n${n}`,
      Address: `10.1.${n >> 8}.${n & 255}`,
      Service: { Service: 'many', Port },
    });
  for (let n = 0; n < 1000; n++) await register(n, 80);
  const { index } = await watcher.get('/v1/health/service/many');
  const before = received();
  await Promise.all([
    watcher.get(`/v1/health/service/many?index=${index}`),
    sleep(200).then(() => register(500, 81)),
  ]);
  writer.close();
  watcher.close();
  return received() - before;
}

async function lightFigures(gateway: AgentProcess): Promise<{ figures: readonly string[]; change: string }> {
  let received = 0;
  const counter = createServer((near) => {
    const far = connect(gateway.httpPort, '127.0.0.1').on('data', ({ length }) => (received += length));
    for (const socket of [near, far]) socket.on('error', () => undefined);
    near.pipe(far).pipe(near);
  });
  await new Promise<void>((resolve) => counter.listen(0, '127.0.0.1', resolve));
  const [command, ...first] = gatewayCommand();
  const flag = `-gateway=127.0.0.1:${(counter.address() as AddressInfo).port}`;
  let light: AgentProcess | undefined;
  const start = async (): Promise<AgentProcess> =>
    (light = await startAgent({
      command,
      namePrefix: 'light',
      startMsMax: 60_000,
      args: (file) => [...first, 'agent', `-config-file=${file}`, flag],
      config: ({ ports: { http, dns }, dataDir, nodeName }) => ({
        node_name: nodeName,
        data_dir: dataDir,
        bind_addr: '127.0.0.1',
        ports: { http, dns },
      }),
    }));
  try {
    const figures = await hostFigures(start, () => received);
    return { figures, change: kb(await changeBytes(gateway, light!, () => received)) };
  } finally {
    await light?.stop();
    counter.close();
  }
}

/** Milliseconds for which `isWell` was false while `work` ran. */
async function unwellMs(isWell: () => Promise<boolean>, work: Promise<unknown>): Promise<number> {
  let isOver = false;
  void work.finally(() => (isOver = true));
  let sum = 0;
  for (let lastMs = performance.now(), goesOn = true; goesOn; lastMs = performance.now()) {
    goesOn = !isOver;
    const well = await isWell().catch(() => false);
    await sleep(5);
    if (!well) sum += performance.now() - lastMs;
  }
  return sum;
}

/** The longest time between two right answers while `work` ran. */
async function longestPauseMs(isRight: () => Promise<boolean>, work: Promise<unknown>): Promise<number> {
  let [lastMs, longestMs] = [performance.now(), 0];
  await unwellMs(async () => {
    if (!(await isRight())) return false;
    longestMs = Math.max(longestMs, performance.now() - lastMs);
    lastMs = performance.now();
    return true;
  }, work);
  return longestMs;
}

/** Consul's agent, and then its swap. All that its process has read counts as received, since its program is mapped. */
async function consulFigures(
  server: RealConsul,
): Promise<{ figures: readonly string[]; swap: readonly string[] }> {
  const gateway = await startGateway({ config: { migration: { source: server.url } } });
  let host: Awaited<ReturnType<typeof startConsulHost>> | undefined;
  const start = async (): Promise<AgentProcess> =>
    (host = await startConsulHost(server, gateway.url, { services: [{ name: 'web' }] })).consul;
  const read = ({ pid }: AgentProcess): number =>
    Number(/rchar: (\d+)/.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]);
  try {
    const figures = await hostFigures(start, read);
    const { consul } = host!;
    const isPassing = async (): Promise<boolean> =>
      (await (await fetch(`${server.url}/v1/health/service/web?passing`)).text()).includes('web');
    await until(isPassing);
    const startMs = performance.now();
    const swapping = host!.swap();
    const [missingMs, closedMs] = await Promise.all([
      unwellMs(isPassing, swapping),
      longestPauseMs(() => hasSecret(consul.url), swapping),
    ]);
    await swapping;
    const tookMs = performance.now() - startMs;
    return {
      figures,
      swap: [`${(tookMs / 1000).toFixed(1)} s`, `${missingMs.toFixed(0)} ms`, `${closedMs.toFixed(0)} ms`],
    };
  } finally {
    await host?.stop();
    await gateway.stop();
  }
}

/** A host with two services and their checks. */
function hostState(n: number): HostState {
  const node = `host-${n}`;
  const names = ['web', `app-${n % 100}`];
  const service = {
    node,
    tags: [],
    address: '',
    taggedAddresses: null,
    port: 80,
    meta: null,
    enableTagOverride: false,
    extra: '',
  };
  const check = {
    node,
    status: 'passing',
    notes: '',
    output: 'OK',
    serviceTags: [],
    type: 'http',
    definition: '',
  };
  return {
    node: { node, id: randomUUID(), address: `10.0.${n >> 8}.${n & 255}`, taggedAddresses: null, meta: null },
    services: names.map((id) => ({
      token: '',
      value: { ...service, id, service: id, weights: { passing: 1, warning: 1 } },
    })),
    checks: names.map((id) => ({
      token: '',
      value: { ...check, checkId: `service:${id}`, name: id, serviceId: id, serviceName: id },
    })),
  };
}

function cpuMs(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

/** The agents' own client, each with its own connection, all in this process. */
async function loadFigures(gateway: AgentProcess): Promise<void> {
  const quiet = (): void => undefined;
  const log = { debug: quiet, info: quiet, warn: quiet, error: quiet };
  const client = new FleetClient(gateway.url);
  const beforeMib = residentMib(gateway.pid);
  const links = Array.from({ length: agents }, (_, n) => {
    const state = hostState(n);
    let generation = 0;
    return new GatewayLink({
      gateways: new GatewayList({ seeds: () => [gateway.url] }),
      datacenter: 'dc1',
      calls: new GatewayClient(undefined),
      state: () => state,
      token: () => '',
      generation: { get: () => generation, set: (next) => (generation = next) },
      onEvent: quiet,
      ports: systemPorts,
      log,
    });
  });
  const startMs = performance.now();
  const batch = Number(values.batch);
  for (let from = 0; from < agents; from += batch) {
    const some = links.slice(from, from + batch);
    for (const link of some) link.start();
    await until(() => some.every(({ isAttached }) => isAttached), 300_000);
  }
  row(`attaching, ${batch} at a time`, `${((performance.now() - startMs) / 1000).toFixed(1)} s`);
  await sleep(restMs);
  const usedMs = cpuMs(gateway.pid);
  await sleep(seconds * 1000);
  row('CPU at rest', `${((cpuMs(gateway.pid) - usedMs) / (seconds * 10)).toFixed(0)} % of a core`);
  row('more resident memory', `${(residentMib(gateway.pid) - beforeMib).toFixed(0)} MiB`);
  row('critical hosts at the end', String((await client.json<[]>('/v1/health/state/critical')).length));
  client.close();
  await Promise.all(links.map((link) => link.stop(false)));
}

// Waiting for an agent's end does not keep this process alive.
setInterval(() => undefined, 60_000);
const server = await filled(await startRealConsul());
const { figures, swap } = await consulFigures(server).finally(() => server.stop());
// All agents of the load have one address.
const gateway = await filled(
  await startGateway({ config: { limits: { http_max_conns_per_client: 4 * agents } } }),
);
const { figures: light, change } = await lightFigures(gateway);

console.log(`\nBeside one server with ${keys.toLocaleString('en')} keys:\n`);
row('each host', 'light agent', `Consul ${consulVersion()}`, 'goal');
row('---', '---', '---', '---');
const goals = [
  ["other hosts' secrets on its disk", 'none'],
  ['disk', 'below 1 MiB'],
  ['received on joining', 'below 100 kB'],
  ['resident memory', '90 MiB'],
  ['first right answer', '1 s'],
  ['a swap takes', ''],
  ['services missing during the swap', 'never'],
  ["longest pause of the host's API in a swap", ''],
] as const;
for (const [at, [name, goal]] of goals.entries())
  row(name, [...light, ...swap][at] ?? '', figures[at] ?? '', goal);
row('received when one of 1,000 watched instances changes', change, '', '5 kB');

console.log('');
row(`${agents.toLocaleString('en')} agents with two services each`, 'one gateway');
row('---', '---');
await loadFigures(gateway).finally(() => gateway.stop());
process.exit(0);
