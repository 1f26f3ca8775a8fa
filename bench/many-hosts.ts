import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemPorts } from '../compat/checks/runner-ports.ts';
import { GatewayLink } from '../compat/light/gateway-link.ts';
import { GatewayList } from '../compat/light/gateway-list.ts';
import { GatewayClient } from '../compat/light/host/gateway-client.ts';
import { silenceMsMax, type HostState } from '../compat/light/protocol.ts';
import { ReferenceFleet } from '../test/support/reference/fleet.ts';
import type { Machine } from '../test/support/reference/machine.ts';
import { until } from '../test/support/until.ts';
import { residentMib } from './memory.ts';

// Many hosts at one group of the reference fleet, with TLS and ACLs. Each has the agent's real link, its own connection and its own
// token. All run in this process, so they share the machine with the servers.

const waitMsMax = 180_000;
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

async function newHost(fleet: ReferenceFleet, { api }: Machine, n: number): Promise<GatewayLink> {
  const token = randomUUID();
  const state = hostState(n, token);
  await api.json('/v1/acl/token', {
    SecretID: token,
    NodeIdentities: [{ NodeName: state.node.node, Datacenter: 'dc1' }],
    ServiceIdentities: state.services.map(({ value }) => ({ ServiceName: value.service })),
  });
  const quiet = (): void => undefined;
  const unset = { caPath: undefined, certFile: undefined, keyFile: undefined, serverName: undefined };
  let [generation, secret] = [0, ''];
  return new GatewayLink({
    gateways: new GatewayList({ seeds: () => fleet.servers.map(({ url }) => url) }),
    datacenter: 'dc1',
    calls: new GatewayClient({ ...unset, caFile: fleet.caFile, minVersion: 'TLSv1.2' }),
    state: () => state,
    token: () => token,
    secret: { get: () => secret, set: (next) => (secret = next) },
    generation: { get: () => generation, set: (next) => (generation = next) },
    onEvent: quiet,
    ports: systemPorts,
    log: { debug: quiet, info: quiet, warn: quiet, error: quiet },
  });
}

/** Counts the hosts that any server shows or logs as critical, during `work` and for as long as a verdict takes after it. */
async function criticalDuring({ servers }: ReferenceFleet, work: () => Promise<void>): Promise<string> {
  const named = (text: string): readonly string[] => text.match(/host-\d+/g) ?? [];
  const verdicts = (): readonly string[] =>
    servers.flatMap((server) => server.output().match(/^.*sends no heartbeats.*$/gm) ?? []);
  const [earlier, shown, over] = [new Set(verdicts()), new Set<string>(), new AbortController()];
  const watching = servers.map(async ({ api }) => {
    for (; !over.signal.aborted; await sleep(2000)) {
      const answer = await api.get('/v1/health/state/critical?stale').catch(() => undefined);
      for (const host of named(answer?.text ?? '')) shown.add(host);
    }
  });
  await work()
    .then(() => sleep(2 * silenceMsMax))
    .finally(() => over.abort());
  await Promise.all(watching);
  return String(
    new Set([
      ...shown,
      ...verdicts()
        .filter((line) => !earlier.has(line))
        .flatMap(named),
    ]).size,
  );
}

export async function manyHosts({
  agents,
  batch,
  settle,
  seconds,
}: Record<'agents' | 'settle' | 'batch' | 'seconds', number>): Promise<void> {
  // All hosts have one address.
  const serverConfig = { limits: { http_max_conns_per_client: 200 + 4 * agents } };
  const fleet = await ReferenceFleet.start({ layout: 'one region', serverConfig });
  const links: GatewayLink[] = [];
  const untilAttached = (some: readonly GatewayLink[], gone?: Machine): Promise<void> =>
    until(() => some.every(({ isAttached, gateway }) => isAttached && gateway !== gone?.url), waitMsMax);
  const ofServers = (figure: (server: Machine, at: number) => number): string =>
    fleet.servers.map((server, at) => figure(server, at).toFixed(0)).join(', ');
  try {
    const first = await fleet.leader();
    while (links.length < agents) {
      const length = Math.min(100, agents - links.length);
      links.push(
        ...(await Promise.all(Array.from({ length }, (_, n) => newHost(fleet, first, links.length + n)))),
      );
    }
    console.log('');
    row(`${agents.toLocaleString('en')} hosts with two services each`, 'three servers, TLS and ACLs');
    row('---', '---');
    const startMs = performance.now();
    for (let from = 0; from < agents; from += batch) {
      const some = links.slice(from, from + batch);
      for (const link of some) link.start();
      await untilAttached(some);
    }
    row(`attaching, ${batch} at a time`, secondsSince(startMs));
    await sleep(settle * 1000);
    const [used, ownMs] = [fleet.servers.map((server) => cpuMs(server.process.pid)), cpuMs(process.pid)];
    await sleep(seconds * 1000);
    row(
      'hosts at each server',
      ofServers(({ url }) => links.filter(({ gateway }) => gateway === url).length),
    );
    row(
      'idle: CPU of each server (goal: 20)',
      `${ofServers((server, at) => (cpuMs(server.process.pid) - used[at]!) / (seconds * 10))} % of a core`,
    );
    row(
      'idle: resident memory of each server',
      `${ofServers((server) => residentMib(server.process.pid))} MiB`,
    );
    row(
      'idle: CPU of all hosts',
      `${((cpuMs(process.pid) - ownMs) / (seconds * 10)).toFixed(0)} % of a core`,
    );

    const leader = await fleet.leader();
    const afterKill = await criticalDuring(fleet, async () => {
      const killedMs = performance.now();
      await leader.kill();
      await untilAttached(links, leader);
      row('leader killed: its hosts have moved after', secondsSince(killedMs));
    });
    row('leader killed: hosts shown as critical (goal: 0)', afterKill);
    await leader.restart();
    await fleet.untilWhole();

    const afterRestarts = await criticalDuring(fleet, async () => {
      const beganMs = performance.now();
      for (const server of fleet.servers) {
        await server.terminate();
        await server.restart();
        await fleet.untilWhole();
        await untilAttached(links);
      }
      row('all restart in turn: done after', secondsSince(beganMs));
    });
    row('all restart in turn: hosts shown as critical (goal: 0)', afterRestarts);
  } catch (cause) {
    throw new Error(`the benchmark failed:\n${fleet.output(10)}`, { cause });
  } finally {
    await Promise.all(links.map((link) => link.stop(false)));
    await fleet.close();
  }
}
