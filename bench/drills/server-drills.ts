import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import { eventually } from '../../test/support/reference/fleet.ts';
import type { Machine } from '../../test/support/reference/machine.ts';
import { type Drill, faultMs, type Scene } from './drill.ts';
import {
  delayFlushes,
  fillDisk,
  flipBit,
  installClock,
  mountSmallDisk,
  type Repair,
  shiftClock,
  starve,
} from './hardware.ts';

/** A fault of one server. */
interface Fault extends Pick<Drill, 'fleet' | 'hasNoConsulRow'> {
  readonly lastsMs?: number;
  inject(server: Machine, scene: Scene): Repair | Promise<Repair | void>;
}

const minuteMs = 60_000;
const dayMs = 24 * 60 * minuteMs;

const peersOf = (server: Machine, { fleet }: Scene): readonly Machine[] =>
  fleet.servers.filter((each) => each !== server);
const serversOfEu = ({ fleet }: Scene): readonly Machine[] =>
  fleet.servers.filter(({ region }) => region === 'eu');

function clockFault(offsetMs: number): Fault {
  return {
    hasNoConsulRow: true,
    fleet: { prepare: installClock },
    inject: (server) => shiftClock(server, offsetMs),
  };
}

export const serverFaults = {
  killed: { inject: (server) => server.kill() },
  stopped: { inject: (server) => server.terminate() },
  frozen: {
    inject(server) {
      server.signal('SIGSTOP');
      return () => server.signal('SIGCONT');
    },
  },
  'disk-wiped': {
    async inject(server, { clients }) {
      // The moment after an acknowledgement tells whether the write had a second copy.
      await server.api.putKey('eu/ledger/last', 'last');
      clients.ledger.note('eu/ledger/last', 'last');
      await server.wipe();
      await server.restart();
    },
  },
  'disk-full': { fleet: { prepare: mountSmallDisk }, inject: fillDisk },
  'disk-slow': { inject: (server) => delayFlushes(server, 1200) },
  'disk-hung': { inject: (server) => delayFlushes(server, 2 * faultMs) },
  'bit-flipped': {
    // Gateways compare their copies about once a minute.
    lastsMs: 75_000,
    async inject(server, { clients }) {
      await server.api.putKey('eu/ledger/limit', 'limit=0001');
      clients.ledger.note('eu/ledger/limit', 'limit=0001');
      await server.api.untilAnswer('/v1/kv/eu/ledger/limit?stale', ({ status }) => status === 200);
      await sleep(2000);
      await server.terminate();
      flipBit(server, 'limit=0001');
      // A server may refuse to start with damaged data. The row then says that a person had to act.
      await server.restart().catch(() => {});
    },
  },
  'cut-from-peers': {
    inject(server, scene) {
      scene.network.cut([server], peersOf(server, scene));
      return () => scene.network.heal();
    },
  },
  'cut-one-way': {
    inject(server, scene) {
      scene.network.closePorts(server, peersOf(server, scene));
      return () => scene.network.heal();
    },
  },
  'clock-10m-ahead': clockFault(10 * minuteMs),
  'clock-10m-behind': clockFault(-10 * minuteMs),
  'clock-2d-ahead': clockFault(2 * dayMs),
  'clock-2d-behind': clockFault(-2 * dayMs),
} satisfies Record<string, Fault>;

export async function suffer(fault: Fault, server: Machine, scene: Scene): Promise<void> {
  scene.harm(server);
  const repair = await fault.inject(server, scene);
  await sleep(fault.lastsMs ?? faultMs);
  await repair?.();
}

const ofOneServer = (['leader', 'standby'] as const).flatMap((role) =>
  Object.entries<Fault>(serverFaults).map(([name, fault]): Drill => ({
    ...fault,
    name: `${role}-${name}`,
    isOfOneMachine: true,
    run: (scene) => suffer(fault, scene[role], scene),
  })),
);

function atAllServers(name: string, inject: (server: Machine) => Repair | Promise<Repair>): Drill {
  return {
    name,
    isOfOneMachine: false,
    async run({ fleet }) {
      const repairs = await Promise.all(fleet.servers.map(async (server) => inject(server)));
      await sleep(1.5 * faultMs);
      for (const repair of repairs) await repair();
    },
  };
}

/** The leader comes last, as both products advise. */
export async function inTurn(
  scene: Scene,
  servers: readonly Machine[],
  work: (server: Machine) => Promise<void>,
): Promise<void> {
  scene.harm(...servers);
  for (const server of [...servers.filter((each) => each !== scene.leader), scene.leader]) {
    await work(server);
    await scene.fleet.untilWhole(90_000);
    await sleep(2000);
  }
}

const ofAllServers: readonly Drill[] = [
  {
    name: 'all-restarted',
    isOfOneMachine: false,
    run: (scene) =>
      inTurn(scene, serversOfEu(scene), (server) => server.terminate().then(() => server.restart())),
  },
  {
    // As an autoscaling group does it: a new server starts, an old one disappears, and nobody runs a command.
    name: 'all-replaced',
    mayLoseLocks: {
      keys: /^eu\/locks\/balancer/,
      because: "a session that is created through the balancer ends with its server's node, as with Consul",
    },
    isOfOneMachine: false,
    run: (scene) =>
      inTurn(scene, serversOfEu(scene), async (old) => {
        const { api } = await scene.fleet.addServer(`${old.name}b`, 'eu');
        await sleep(12_000);
        scene.network.unplug(old);
        await old.kill();
        scene.fleet.forget(old);
        await sleep(5000);
        // One at a time: the next server starts once this one's seat is taken.
        await eventually(async () => {
          const { Servers } = await api.json<{ Servers: { Node: string }[] }>(
            '/v1/operator/raft/configuration',
          );
          return Servers.every(({ Node }) => Node !== old.name);
        }, 90_000);
      }),
  },
  atAllServers('all-disks-slow', (server) => delayFlushes(server, 1200)),
  atAllServers('all-cpus-starved', starve),
  {
    // Longer than an agent waits for a heartbeat, so hosts move between servers that are equally slow.
    name: 'all-stalled',
    isOfOneMachine: false,
    async run(scene) {
      const servers = serversOfEu(scene);
      for (let round = 0; round < 4; round++) {
        for (const server of servers) server.signal('SIGSTOP');
        await sleep(4200);
        for (const server of round % 2 === 0 ? servers : servers.toReversed()) {
          server.signal('SIGCONT');
          await sleep(300);
        }
        await sleep(3000);
      }
    },
  },
  {
    // One host loses power with the servers of its region, and is the last to return.
    name: 'all-power-cut',
    mayLoseLocks: { keys: /^eu\//, because: 'eu has no majority for longer than a TTL' },
    isOfOneMachine: false,
    async run(scene) {
      const { network, clients } = scene;
      const [servers, host] = [serversOfEu(scene), must(scene.hosts[2])];
      scene.harm(...servers, host);
      for (const machine of [...servers, host]) network.unplug(machine);
      await Promise.all([...servers, host].map((machine) => machine.kill()));
      clients.discovery.died(host);
      // The host's own server is first, and alone for a while.
      for (const server of servers.toReversed()) {
        await sleep(server === servers.at(-2) ? 15_000 : 5000);
        network.plugIn(server);
        await server.restart();
      }
      await sleep(1.5 * faultMs);
      clients.discovery.returns(host);
      network.heal();
    },
  },
];

export const serverDrills: readonly Drill[] = [...ofOneServer, ...ofAllServers];
