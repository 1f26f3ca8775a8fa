import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import { type FleetOptions, ReferenceFleet } from '../../test/support/reference/fleet.ts';
import type { Machine } from '../../test/support/reference/machine.ts';
import { Clients } from './clients/clients.ts';
import { counted, electionsOfConsul } from './clients/observations.ts';
import { type Drill, log, type Outcome, type Scene } from './drill.ts';
import { drills } from './drills.ts';
import { leaderOf } from './leader.ts';
import { Network } from './network.ts';

// One drill against one system, in namespaces that run.ts has made: `perform.ts DRILL SYSTEM CHECKER DIRECTORY`. It writes
// outcome.json, the clients' history and each machine's log into the directory. Its processes end with the namespaces.

const [name, system, checker, directory] = process.argv.slice(2) as [
  string,
  'grapevine' | 'consul',
  string,
  string,
];

/** How long the fleet has to serve all clients again by itself, once the fault is removed. */
const recoveryMs = 90_000;

const network = new Network();
const machines: Machine[] = [];

/** Whichever server a drill harms, a host uses it: `web-2` begins at the second server, and so on. All further hosts begin at the first. */
function assignServer(host: Machine): void {
  const servers = machines.filter(({ isServer }) => isServer);
  const n = Number(host.name.slice('web-'.length));
  const own = servers.filter(({ region }) => region === host.region)[n <= 3 ? n - 1 : 0];
  for (const server of servers) if (server !== own) network.turnAway(server, host);
}

async function startFleet(drill: Drill): Promise<Pick<Scene, 'fleet' | 'hosts'>> {
  const prepare: FleetOptions['prepare'] = (machine, authority, servers) => {
    machines.push(machine);
    if (!machine.isServer && drill.phase === undefined) assignServer(machine);
    drill.fleet?.prepare?.(machine, authority, servers);
  };
  const options = { hosts: ['eu', 'eu', 'eu', 'us'], ...drill.fleet, site: network, prepare } as const;
  if (drill.phase === undefined) {
    // Consul's manual recommends this for production. It is Grapevine's default.
    const serverConfig = { performance: { raft_multiplier: 1 }, ...options.serverConfig };
    const fleet = await ReferenceFleet.start({ ...options, system, serverConfig });
    network.heal();
    return { fleet, hosts: fleet.hosts };
  }
  const source = await ReferenceFleet.start({
    hosts: options.hosts,
    site: network,
    prepare: (machine) => void machines.push(machine),
    system: 'consul',
    layout: 'one region',
  });
  const fleet = await ReferenceFleet.start({ ...drill.fleet, source, prepare });
  await fleet.run(['migrate', 'run', `-to=${drill.phase}`]);
  for (const [n, host] of source.hosts.entries())
    for (const server of fleet.servers) if (server !== fleet.servers[n]) network.turnAway(server, host);
  // In turn, because each placeholder must start before Consul declares the killed agent dead.
  if (drill.keepsNodes === true) for (const host of source.hosts) await fleet.swap(host, '-keep-node');
  else await Promise.all(source.hosts.map((host) => fleet.swap(host)));
  network.heal();
  return { fleet, hosts: source.hosts };
}

async function recover({ fleet, hosts, clients }: Scene): Promise<void> {
  const startIfStopped = async (machine: Machine): Promise<void> => {
    if (!(await machine.isListening())) await machine.restart();
  };
  await Promise.all([...fleet.servers, ...hosts].map(startIfStopped));
  await Promise.all([fleet.untilWhole(recoveryMs), clients.untilServed(recoveryMs)]);
}

async function perform(drill: Drill): Promise<Outcome> {
  const { fleet, hosts } = await startFleet(drill);
  // In a migration the writers send a quarter of their writes, because Consul and the gateways both store each write.
  const slower = drill.phase === undefined ? 1 : 4;
  const clients = new Clients(
    { servers: fleet.servers, hosts, balancerUrl: fleet.balancer.url, tokens: fleet.tokens },
    { writeEveryMs: 250 * slower, readsPerWrite: 0.25, thinkMs: 200 * slower },
  );
  const { seen, ledger, discovery } = clients;
  // The last release has stale default reads. The drills that begin with it resume these clients after the upgrade.
  if (drill.fleet?.program !== undefined) clients.shared.pause();
  await clients.start().catch((cause: unknown) => {
    console.log(counted(seen.failures));
    throw new Error('the clients were not served before the fault', { cause });
  });
  const leader = await leaderOf(fleet, 'eu');
  const standby = must(fleet.servers.find((server) => server !== leader));
  const harm = (...some: readonly Machine[]): void => some.forEach((machine) => seen.harmed.add(machine));
  const scene = { fleet, hosts, network, clients, leader, standby, harm };
  await drill.setUp?.(scene);
  await sleep(2000);

  const fromMs = performance.now();
  log(`the drill begins; the leader is ${leader.name}, the standby ${standby.name}`);
  await drill.run(scene);
  log('the fault is removed');
  const needsPerson = await recover(scene).then(
    () => false,
    (error: unknown) => {
      console.log(error);
      return true;
    },
  );
  // A server that returns can do harm too.
  await sleep(4000);
  const pauseOf = (kind: keyof Outcome['pauseMs']): number | undefined =>
    ledger.longestPauseMs(kind, fromMs, performance.now());
  const pauseMs = { server: pauseOf('server'), host: pauseOf('host'), balancer: pauseOf('balancer') };
  await seen.stop();
  seen.allowElections(electionsOfConsul(machines.map((machine) => machine.output()).join('')));
  writeFileSync(join(directory, 'history.json'), await clients.audit(checker));
  return {
    pauseMs,
    failures: counted(seen.failures),
    wrong: seen.wrong,
    lostLocks: seen.lostLocks,
    overlapMs: seen.overlapMs,
    doubledLocks: seen.doubledLocks,
    wronglyCritical: [...discovery.wronglyCritical],
    deadPassingMs: discovery.deadPassingMs,
    needsPerson,
  };
}

// The agents' processes do not keep this one running.
setInterval(() => {}, 60_000);
try {
  const outcome = await perform(must(drills.find((drill) => drill.name === name)));
  writeFileSync(join(directory, 'outcome.json'), JSON.stringify(outcome, null, 2));
} catch (error) {
  console.error(error);
  process.exitCode = 1;
}
for (const machine of machines) writeFileSync(join(directory, `${machine.name}.log`), machine.output());
process.exit();
