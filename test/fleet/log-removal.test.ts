import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, expect, test } from '@jest/globals';
import Database from 'better-sqlite3';
import { must } from '../../src/kernel/assert.ts';
import { type FleetGateway, FleetProcess, memberStatus } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { releasedProgram } from '../support/released.ts';
import { expectRecovered } from './recovered.ts';

let fleet: FleetProcess;
afterEach(() => fleet?.close(), 60_000);

/** Lets housekeeping run several times a second instead of once a minute. */
const hurry = `const every = setInterval;
globalThis.setInterval = (work, ms, ...rest) => every(work, ms === 60000 ? 200 : ms, ...rest);`;

function inDatabase<T>(gateway: FleetGateway, work: (database: Database.Database) => T): T {
  const database = new Database(join(gateway.agent.dataDir, 'grapevine.db'));
  try {
    return work(database);
  } finally {
    database.close();
  }
}

/** Three gateways, of which the first two hurry. */
async function start(): Promise<readonly [FleetGateway, FleetGateway, FleetGateway]> {
  fleet = await FleetProcess.start({ detectsFailures: true, regions: ['eu', 'eu', 'eu'] });
  const [g1, g2, g3] = [fleet.gateway('g1'), fleet.gateway('g2'), fleet.gateway('g3')];
  const preload = join(fleet.place, 'hurry.cjs');
  await writeFile(preload, hurry);
  const program = ['env', `NODE_OPTIONS=--require=${preload}`, ...gatewayCommand()];
  await g1.restart({ program });
  await g2.restart({ program });
  await fleet.untilTogether();
  await fleet.until(
    'g3 has registered',
    async () => (await g1.json<unknown[]>('/v1/catalog/nodes')).length === 3,
  );
  return [g1, g2, g3];
}

/** Ends and forgets g3, and waits until g1 and g2 have agreed to remove its log. Answers its origin. */
async function forget(g1: FleetGateway, g2: FleetGateway, g3: FleetGateway): Promise<string> {
  const origin = must((await g3.status()).Origins.find(({ Node }) => Node === 'g3')).Origin;
  await g3.kill();
  await fleet.until('g3 has failed', async () => (await g1.members()).get('g3') === memberStatus.failed);
  expect((await g1.ask('PUT', '/v1/agent/force-leave/g3?prune')).status).toBe(200);
  await fleet.until('both have agreed', async () => {
    const members = await g2.json<{ Tags: Record<string, string> }[]>('/v1/agent/members');
    return members.filter(({ Tags }) => Tags['log_removals']?.startsWith('0,')).length === 2;
  });
  return origin;
}

async function knows(gateway: FleetGateway, origin: string): Promise<boolean> {
  return (await gateway.status()).Origins.some(({ Origin }) => Origin === origin);
}

test('a gateway of the last release works with gateways that have agreed to a removal', async () => {
  const [g1, g2, g3] = await start();
  await forget(g1, g2, g3);
  const old = await fleet.add({
    name: 'g4',
    region: 'eu',
    program: releasedProgram(),
  });
  await g2.putKey('by/new', '1');
  await old.untilKey('by/new', '1');
  await old.putKey('by/old', '2');
  await g2.untilKey('by/old', '2');
  expect((await old.status()).Quarantined).toBe(0);
}, 180_000);

test('processes remove the log of a gateway that is gone, refuse its old database, and take an empty one in', async () => {
  const [g1, g2, g3] = await start();
  const origin = await forget(g1, g2, g3);
  await fleet.until('g2 has forgotten g3', async () => !(await g2.members()).has('g3'));
  expect(await knows(g1, origin)).toBe(true);

  await g2.kill();
  const monthMs = 30 * 24 * 3_600_000;
  inDatabase(g2, (db) =>
    db.exec(`REPLACE INTO meta (name, value) VALUES ('log_removal_waited_ms', '${monthMs}')`),
  );
  await g2.restart();
  await fleet.until(
    'the log is removed',
    async () => !(await knows(g1, origin)) && !(await knows(g2, origin)),
  );
  await g2.kill();
  expect(inDatabase(g2, (db) => db.prepare('SELECT id FROM origins').pluck().all())).not.toContain(origin);
  await g2.restart();

  await g3.restart();
  const joined = await g3.ask('PUT', `/v1/agent/join/${fleet.endpoint('g1')}`);
  expect(joined.text).toContain('has missed the removal of old logs');
  expect([(await g1.members()).has('g3'), await knows(g1, origin)]).toEqual([false, false]);

  await g3.kill();
  await g3.loseData();
  await g3.restart();
  await fleet.untilTogether();
  await g3.putKey('after', 'all');
  await g2.untilKey('after', 'all');
  await expectRecovered(fleet, g3);
}, 150_000);
