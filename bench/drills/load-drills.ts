import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { must } from '../../src/kernel/assert.ts';
import type { Machine } from '../../test/support/reference/machine.ts';
import { type Drill, faultMs, log, lostInStall, type Scene } from './drill.ts';
import type { LoadOrder } from './loads.ts';

const stallMs = 12_000;

/** 10,000 keys, whose list has 3 MB. */
async function storeLargePrefix({ leader }: Scene): Promise<void> {
  for (let folder = 0; folder < 200; folder++) {
    const operations = Array.from({ length: 50 }, (_, n) => ({
      KV: { Verb: 'set', Key: `eu/large/${folder}/${n}`, Value: btoa(randomUUID().repeat(4)) },
    }));
    await leader.api.json('/v1/txn', operations);
  }
}

async function runLoad(
  load: LoadOrder['load'],
  { url, servername }: Machine,
  { fleet }: Scene,
): Promise<void> {
  const ca = readFileSync(fleet.caFile, 'utf8');
  const order: LoadOrder = { load, url, servername, ca, token: fleet.tokens.app, ms: faultMs };
  const args = [...process.execArgv, join(import.meta.dirname, 'loads.ts'), JSON.stringify(order)];
  log(`the load's responses: ${(await promisify(execFile)(process.execPath, args)).stdout}`);
}

// No machine counts as harmed: the other clients of a busy one must be served too.
const loads: readonly Omit<Drill, 'isOfOneMachine'>[] = [
  { name: 'lists', setUp: storeLargePrefix, run: (scene) => runLoad('lists', must(scene.hosts[0]), scene) },
  { name: 'batch', run: (scene) => runLoad('batch', scene.leader, scene) },
  { name: 'herd', setUp: storeLargePrefix, run: (scene) => runLoad('herd', scene.leader, scene) },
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
