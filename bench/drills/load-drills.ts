import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import type { Machine } from '../../test/support/reference/machine.ts';
import { type Drill, faultMs, lostInStall, type Scene } from './drill.ts';
import type { LoadOrder } from './loads.ts';
import { runLoad, storeFiles, storeLargePrefix } from './run-load.ts';

const stallMs = 12_000;

const setUp = ({ leader }: Scene): Promise<void> => storeLargePrefix(leader.api);

function loadAt(load: LoadOrder['load'], { url, servername }: Machine, { fleet }: Scene): Promise<void> {
  return runLoad({ load, url, servername, ca: readFileSync(fleet.caFile, 'utf8'), token: fleet.tokens.app });
}

// No machine counts as harmed: the other clients of a busy one must be served too.
const loads: readonly Omit<Drill, 'isOfOneMachine'>[] = [
  { name: 'lists', setUp, run: (scene) => loadAt('lists', must(scene.hosts[0]), scene) },
  { name: 'batch', run: (scene) => loadAt('batch', scene.leader, scene) },
  { name: 'herd', setUp, run: (scene) => loadAt('herd', scene.leader, scene) },
  {
    name: 'slow-readers',
    setUp: ({ leader }) => storeFiles(leader.api),
    run: (scene) => loadAt('slow-readers', scene.leader, scene),
  },
  {
    name: 'stall',
    mayLoseLocks: lostInStall,
    async run({ fleet, leader, clients }) {
      const before = await leader.api.keys('eu/locks/');
      for (const server of fleet.servers) server.signal('SIGSTOP');
      await sleep(stallMs);
      for (const server of fleet.servers) server.signal('SIGCONT');
      await sleep(faultMs);
      const after = await leader.api.keys('eu/locks/');
      for (const [key, { session }] of before)
        if (after.get(key)?.session !== session) clients.seen.lostLocks.push(`${key}: its session has ended`);
    },
  },
];

export const loadDrills: readonly Drill[] = loads.flatMap(({ name, ...load }): Drill[] => {
  // All clients of a drill have one address.
  const fleet = { serverConfig: { limits: { http_max_conns_per_client: 5000 } } };
  const common = { ...load, fleet, isOfOneMachine: false };
  return [
    { ...common, name: `load-${name}` },
    ...(['shadow', 'local-reads'] as const).map((phase) => ({
      ...common,
      name: `${phase}-load-${name}`,
      phase,
      hasNoConsulRow: true,
    })),
  ];
});
