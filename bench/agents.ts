import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { connect, createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { startAgent, type AgentProcess } from '../test/support/agent-process.ts';
import { startConsulHost } from '../test/support/consul-host.ts';
import { FleetClient } from '../test/support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../test/support/gateway-process.ts';
import { consulVersion, startRealConsul, type RealConsul } from '../test/support/real-consul.ts';
import { until } from '../test/support/until.ts';
import { residentMib } from './memory.ts';
import { fill } from './migration/keys.ts';
import { manyHosts } from './many-hosts.ts';

// What a light agent costs its host, beside a real Consul client agent, and what many of them cost a group.

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '50000' },
    agents: { type: 'string', default: '5000' },
    // So many agents start at once.
    batch: { type: 'string', default: '50' },
    // Seconds before the idle figures, and for them.
    settle: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '10' },
    // Leaves out the comparison of one host with Consul's agent.
    'group-only': { type: 'boolean', default: false },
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

// `npm run bench` has just built it. A source that is saved meanwhile must not make the servers run through tsx.
process.env['GRAPEVINE_DIST'] = '1';
// Waiting for an agent's end does not keep this process alive.
setInterval(() => undefined, 60_000);
if (!values['group-only']) await oneHost();
const isCarried = await manyHosts({
  agents,
  batch: Number(values.batch),
  settle: Number(values.settle),
  seconds,
});
process.exit(isCarried ? 0 : 1);

async function oneHost(): Promise<void> {
  const server = await filled(await startRealConsul());
  const { figures, swap } = await consulFigures(server).finally(() => server.stop());
  const gateway = await filled(await startGateway());
  const { figures: light, change } = await lightFigures(gateway).finally(() => gateway.stop());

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
}
