import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemPorts } from '../compat/checks/runner-ports.ts';
import { GatewayLink } from '../compat/light/gateway-link.ts';
import { GatewayList } from '../compat/light/gateway-list.ts';
import { GatewayClient } from '../compat/host/gateway-client.ts';
import { silenceMsMax, type HostState } from '../compat/light/protocol.ts';
import { errorText } from '../src/kernel/error-text.ts';
import { ReferenceFleet } from '../test/support/reference/fleet.ts';
import type { Machine } from '../test/support/reference/machine.ts';
import { until } from '../test/support/until.ts';
import { residentMib } from './memory.ts';

// Many hosts at one group of the reference fleet, with TLS and ACLs. Each has the agent's real link, its own connection and its own
// token. All run in this process, so they share the machine with the servers, and their TLS handshakes share one thread.

type Options = Readonly<Record<'agents' | 'settle' | 'batch' | 'seconds', number>>;

/** For all rounds together, besides `settle` and `seconds`. */
const runMsMax = 480_000;
/** After this time no further hosts are started, and the round goes on with those that it has. */
const attachingMsMax = 80_000;
/** For one step, such as a restart. */
const stepMsMax = 30_000;
/** After a failure a smaller round follows, if this much time is left. */
const roundMsMin = 70_000;

const row = (name: string, value: string): void => console.log(`| ${name} | ${value} |`);
const secondsSince = (ms: number): string => `${((performance.now() - ms) / 1000).toFixed(1)} s`;

/** A host with two services and their checks. */
function hostState(n: number, token: string): HostState {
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
      token,
      value: { ...service, id, service: id, weights: { passing: 1, warning: 1 } },
    })),
    checks: names.map((id) => ({
      token,
      value: { ...check, checkId: `service:${id}`, name: id, serviceId: id, serviceName: id },
    })),
  };
}

function cpuMs(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

function newClient({ caFile }: ReferenceFleet): GatewayClient {
  const unset = { caPath: undefined, certFile: undefined, keyFile: undefined, serverName: undefined };
  return new GatewayClient({ ...unset, caFile, minVersion: 'TLSv1.2' });
}

async function newHost(fleet: ReferenceFleet, { api }: Machine, n: number): Promise<GatewayLink> {
  const token = randomUUID();
  const state = hostState(n, token);
  await api.json('/v1/acl/token', {
    SecretID: token,
    NodeIdentities: [{ NodeName: state.node.node, Datacenter: 'dc1' }],
    ServiceIdentities: state.services.map(({ value }) => ({ ServiceName: value.service })),
  });
  const quiet = (): void => undefined;
  let [generation, secret] = [0, ''];
  return new GatewayLink({
    gateways: new GatewayList({ seeds: () => fleet.servers.map(({ url }) => url) }),
    datacenter: 'dc1',
    calls: newClient(fleet),
    state: () => state,
    token: () => token,
    secret: { get: () => secret, set: (next) => (secret = next) },
    generation: { get: () => generation, set: (next) => (generation = next) },
    onEvent: quiet,
    ports: systemPorts,
    log: { debug: quiet, info: quiet, warn: quiet, error: quiet },
  });
}

/** Prints how many hosts any server shows or logs as critical, during `work` and for as long as a verdict takes after it. */
async function watchFault(
  name: string,
  { servers }: ReferenceFleet,
  work: () => Promise<void>,
): Promise<number> {
  const named = (text: string): readonly string[] => text.match(/host-\d+/g) ?? [];
  const verdicts = (): readonly string[] =>
    servers.flatMap((server) =>
      server
        .output()
        .split('\n')
        .filter((line) => /sends no heartbeats|light agents of a failed gateway are critical/.test(line)),
    );
  const [earlier, shown, over] = [new Set(verdicts()), new Set<string>(), new AbortController()];
  let [asked, answered, critical] = [0, 0, 0];
  const watching = servers.map(async ({ api }) => {
    for (; !over.signal.aborted; await sleep(1000)) {
      const answer = await api
        .get('/v1/health/state/critical?stale', AbortSignal.timeout(5000))
        .catch(() => undefined);
      asked += 1;
      if (answer?.status === 200) answered += 1;
      for (const host of named(answer?.text ?? '')) shown.add(host);
    }
  });
  const [beganMs, delays] = [performance.now(), monitorEventLoopDelay()];
  delays.enable();
  try {
    await work();
    row(`${name}: all hosts are attached after`, secondsSince(beganMs));
    await sleep(2 * silenceMsMax);
  } finally {
    over.abort();
    delays.disable();
    await Promise.all(watching);
    const logged = verdicts().filter((line) => !earlier.has(line));
    for (const host of logged.flatMap(named)) shown.add(host);
    // The hosts of a failed gateway are logged only as a number.
    critical = Math.max(shown.size, ...logged.map((line) => Number(/nodes=(\d+)/.exec(line)?.[1] ?? 0)));
    row(`${name}: hosts shown as critical (goal: 0)`, `${critical}; ${answered} of ${asked} reads succeeded`);
    row(`${name}: longest stall of the hosts' process`, `${(delays.max / 1e9).toFixed(1)} s`);
  }
  return critical;
}

/** Rejects if `work` has not ended in time. It may go on until the fleet is closed. */
async function step<T>(what: string, work: Promise<T>, msMax = stepMsMax): Promise<T> {
  const late = sleep(msMax, undefined, { ref: false }).then(() => {
    throw new Error(`${what} took more than ${(msMax / 1000).toFixed(0)} s`);
  });
  return Promise.race([work, late]);
}

async function untilAttached(links: readonly GatewayLink[], gone?: Machine): Promise<void> {
  // Some host may be moving at any moment, so they need not all be attached at once.
  let left = links;
  await until(() => {
    left = left.filter(({ isAttached, gateway }) => !isAttached || gateway === gone?.url);
    return left.length === 0;
  }, stepMsMax).catch(() => {
    const problem = left.find((link) => link.problem !== undefined)?.problem ?? 'no error yet';
    throw new Error(`${left.length} hosts are not attached after ${stepMsMax / 1000} s: ${problem}`);
  });
}

/** Adds the hosts to `links` as it starts them. */
async function attach(
  fleet: ReferenceFleet,
  links: GatewayLink[],
  { agents, batch }: Options,
): Promise<void> {
  const leader = await step('finding the leader', fleet.leader());
  const waiting: GatewayLink[] = [];
  let beganMs = performance.now();
  while (waiting.length < agents && performance.now() - beganMs < attachingMsMax / 2) {
    const length = Math.min(100, agents - waiting.length);
    const hosts = Array.from({ length }, (_, n) => newHost(fleet, leader, waiting.length + n));
    waiting.push(...(await step('creating tokens', Promise.all(hosts))));
  }
  row(`creating ${waiting.length} tokens`, secondsSince(beganMs));
  beganMs = performance.now();
  while (waiting.length > 0 && performance.now() - beganMs < attachingMsMax) {
    const some = waiting.splice(0, batch);
    links.push(...some);
    for (const link of some) link.start();
    await untilAttached(some);
  }
  row(`attaching ${links.length} of ${agents} hosts, ${batch} at a time`, secondsSince(beganMs));
}

async function printIdle(
  { servers }: ReferenceFleet,
  links: readonly GatewayLink[],
  seconds: number,
): Promise<void> {
  const listed = (figures: readonly number[]): string => figures.map((each) => each.toFixed(0)).join(', ');
  const pids = servers.map((server) => server.process.pid);
  const [beganMs, before] = [
    performance.now(),
    new Map([...pids, process.pid].map((pid) => [pid, cpuMs(pid)])),
  ];
  await sleep(seconds * 1000);
  const percent = (pid: number): number =>
    (100 * (cpuMs(pid) - before.get(pid)!)) / (performance.now() - beganMs);
  row(
    'hosts at each server',
    listed(servers.map(({ url }) => links.filter((link) => link.isAttached && link.gateway === url).length)),
  );
  row('idle: CPU of each server (goal: 20)', `${listed(pids.map(percent))} % of a core`);
  row('idle: resident memory of each server', `${listed(pids.map((pid) => residentMib(pid)))} MiB`);
  row('idle: CPU of all hosts', `${listed([percent(process.pid)])} % of a core`);
}

/** Resolves with whether all hosts stayed passing. */
async function measure(fleet: ReferenceFleet, links: GatewayLink[], options: Options): Promise<boolean> {
  const restart = async (server: Machine): Promise<void> => {
    await step(`starting ${server.name}`, server.restart());
    await step(`the group's recovery after the start of ${server.name}`, fleet.untilWhole(2 * stepMsMax));
  };
  await attach(fleet, links, options);
  await sleep(options.settle * 1000);
  await printIdle(fleet, links, options.seconds);
  const leader = await step('finding the leader', fleet.leader());
  const afterKill = await watchFault('leader killed', fleet, async () => {
    await leader.kill();
    await untilAttached(links, leader);
  });
  await restart(leader);
  const afterRestarts = await watchFault('all restart in turn', fleet, async () => {
    for (const server of fleet.servers) {
      await step(`stopping ${server.name}`, server.terminate());
      await restart(server);
      await untilAttached(links);
    }
  });
  return afterKill + afterRestarts === 0;
}

/** Prints each figure as soon as it has it. Resolves with the number of hosts that were started. */
async function round(options: Options, dueMs: number): Promise<{ hosts: number; isWell: boolean }> {
  // All hosts have one address, and connections that they have given up count until a busy server notices that.
  const serverConfig = { limits: { http_max_conns_per_client: 1_000_000 } };
  const fleet = await step(
    'starting the fleet',
    ReferenceFleet.start({ layout: 'one region', serverConfig }),
    2 * stepMsMax,
  );
  const links: GatewayLink[] = [];
  console.log('');
  row(`${options.agents.toLocaleString('en')} hosts with two services each`, 'three servers, TLS and ACLs');
  row('---', '---');
  const isWell = await step('the round', measure(fleet, links, options), dueMs - performance.now()).catch(
    (error: unknown) => {
      row(`FAILED with ${links.length} hosts`, errorText(error));
      console.error(fleet.output(10));
      return false;
    },
  );
  await Promise.all(links.map((link) => link.stop(false)));
  await step('closing the fleet', fleet.close());
  return { hosts: links.length, isWell };
}

/** Resolves with whether the group has carried all hosts. If it fails, a third of them is tried next. */
export async function manyHosts(options: Options): Promise<boolean> {
  const dueMs = performance.now() + runMsMax + (options.settle + options.seconds) * 1000;
  for (let { agents } = options; agents > 0 && dueMs - performance.now() > roundMsMin;) {
    const { hosts, isWell } = await round({ ...options, agents }, dueMs);
    if (isWell) return hosts === options.agents;
    agents = Math.floor(hosts / 3);
  }
  return false;
}
