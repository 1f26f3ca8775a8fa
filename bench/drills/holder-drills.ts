import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import {
  allHolderKinds,
  LockHolder,
  consulOverlapMs,
  type HolderPlace,
} from '../../test/support/lock-holders.ts';
import type { Machine } from '../../test/support/reference/machine.ts';
import { until } from '../../test/support/until.ts';
import { holderPlaceAt } from './clients/go-holders.ts';
import { type Drill, log, lostInStall, type Scene } from './drill.ts';

// The table of docs/development/indexes-and-locks.md: when a holder that is cut off gives up its lock, and when a successor gets it.

/** Longer than the owner in another region waits before it frees a lock. */
const cutMs = 70_000;

type Pair = readonly [holder: LockHolder, rival: LockHolder];

const placeAt = ({ fleet }: Scene, machine: Machine): HolderPlace =>
  holderPlaceAt(machine.client(fleet.tokens.app));

/** A holder of each kind on the machine, each with a rival at the leader of `eu`. */
async function contend(scene: Scene, machine: Machine): Promise<readonly Pair[]> {
  const [place, rivalPlace] = [placeAt(scene, machine), placeAt(scene, scene.leader)];
  const holders = allHolderKinds.map(
    (kind) => new LockHolder(place, kind, `eu/holders/${machine.name}/${kind}`),
  );
  await until(() => holders.every(({ sinceMs }) => sinceMs < Infinity));
  const pairs = holders.map((each): Pair => [each, new LockHolder(rivalPlace, each.kind, each.key)]);
  // Until then a monitor's index is so new that its query returns early.
  await sleep(12_000);
  return pairs;
}

/** `sideOf`: the machines that are cut off. The holders run on the first one. */
function cutDrill(
  name: string,
  sideOf: (scene: Scene) => readonly Machine[],
  lost: 'all' | 'sent' = 'all',
): Drill {
  return {
    name: `holders-${name}`,
    isOfOneMachine: false,
    async run(scene) {
      const side = sideOf(scene);
      const pairs = await contend(scene, must(side[0]));
      scene.harm(...side);
      const fromMs = performance.now();
      scene.network.cutFromMachines(side, lost);
      await sleep(cutMs);
      const after = (ms: number): string =>
        ms === Infinity ? 'never' : `${Math.round((ms - fromMs) / 1000)} s`;
      for (const [holder, rival] of pairs) {
        log(`${holder.kind}: told ${after(holder.untilMs)}, successor ${after(rival.sinceMs)}`);
        const overlapMs = Math.min(holder.untilMs, performance.now()) - rival.sinceMs;
        scene.clients.seen.overlapped(holder.key, overlapMs, consulOverlapMs(holder.kind));
      }
      for (const each of pairs.flat()) each.stop();
      scene.network.heal();
    },
  };
}

const stallDrill: Drill = {
  name: 'holders-servers-stalled',
  isOfOneMachine: false,
  mayLoseLocks: lostInStall,
  async run(scene) {
    const { fleet, hosts, standby, clients } = scene;
    const machines = [must(hosts[0]), must(hosts.at(-1)), standby];
    const pairs = (await Promise.all(machines.map((machine) => contend(scene, machine)))).flat();
    const servers = fleet.servers.filter(({ region }) => region === 'eu');
    for (const server of servers) server.signal('SIGSTOP');
    await sleep(12_000);
    for (const server of servers) server.signal('SIGCONT');
    await sleep(30_000);
    for (const [{ key, lastAnswer }, rival] of pairs) {
      if (lastAnswer !== undefined || rival.sinceMs < Infinity)
        clients.seen.lostLocks.push(`${key}: ${lastAnswer?.text ?? 'it was taken away'}`);
    }
    for (const each of pairs.flat()) each.stop();
  },
};

const host = ({ hosts }: Scene): readonly Machine[] => hosts.slice(1, 2);
const server = ({ standby }: Scene): readonly Machine[] => [standby];
const region = ({ hosts, fleet }: Scene): readonly Machine[] =>
  [...hosts, ...fleet.servers].filter((each) => each.region === 'us');
const inMigration = { phase: 'local-reads', hasNoConsulRow: true } as const;

export const holderDrills: readonly Drill[] = [
  cutDrill('host-cut-off', host),
  cutDrill('server-cut-off', server),
  cutDrill('server-cannot-send', server, 'sent'),
  cutDrill('region-cut-off', region),
  cutDrill('region-cannot-send', region, 'sent'),
  { ...cutDrill('migrating-host-cut-off', host), ...inMigration, keepsNodes: true },
  { ...cutDrill('migrating-server-cut-off', server), ...inMigration },
  stallDrill,
];
