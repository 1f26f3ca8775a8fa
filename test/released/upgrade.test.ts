import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import Database from 'better-sqlite3';
import { databaseFile } from '../../src/io/host/data-dir.ts';
import { must } from '../../src/kernel/assert.ts';
import { expectRecovered } from '../fleet/recovered.ts';
import type { AgentProcess } from '../support/agent-process.ts';
import { FleetClient, type FleetAnswer } from '../support/fleet-client.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';
import { hasCommit, releasedProgram } from '../support/released.ts';
import { commandsOf, inShell } from '../support/manual.ts';
import { describeMixedMigration } from './mixed-migration.ts';

const commits = ['de4e47c', '64beaa3b'];

// A shallow clone lacks the programs of these commits.
const describeUpgrade = commits.every(hasCommit) ? describe : describe.skip;

describeUpgrade.each(commits)('a fleet that is upgraded from %s, one gateway after the other', (commit) => {
  let fleet: FleetProcess;
  let old: readonly string[];
  let session: string;
  let lightAgent: AgentProcess | undefined;
  /** What clients were told is written. */
  const written = new Map<string, string>();

  beforeAll(async () => {
    old = releasedProgram(commit);
    fleet = await FleetProcess.start({ detectsFailures: true, regions: ['eu', 'us'], program: old });
    await fleet.delegate('us/', 'g2');
    const g1 = fleet.gateway('g1');
    session = (await g1.json<{ ID: string }>('/v1/session/create', { Name: 'holder', TTL: '3600s' })).ID;
    expect((await g1.put(`/v1/kv/us/lock?acquire=${session}`, 'held')).text).toBe('true');
    await g1.put('/v1/agent/service/register', JSON.stringify({ Name: 'web', Port: 8080 }));
  }, 180_000);
  afterAll(async () => {
    await lightAgent?.stop();
    await fleet?.close();
  }, 60_000);

  /** Each gateway writes into each zone; waits until all have all that was ever written. */
  async function writeEverywhere(step: string): Promise<void> {
    for (const gateway of fleet.gateways) {
      for (const zone of ['eu/', 'us/']) {
        const key = `${zone}${gateway.name}/${step}`;
        await gateway.putKey(key, step);
        written.set(key, step);
      }
    }
    await Promise.all(
      fleet.gateways.map(async (gateway) => {
        for (const [key, value] of written) await gateway.untilKey(key, value);
      }),
    );
  }

  /** Who holds the lock, and on which nodes the service is, as each gateway says. */
  function views(): Promise<readonly object[]> {
    return Promise.all(
      fleet.gateways.map(async (gateway) => {
        const instances = await gateway.json<{ Node: { Node: string } }[]>('/v1/health/service/web?passing');
        return {
          holder: (await gateway.key('us/lock'))?.session,
          web: instances.map(({ Node }) => Node.Node),
        };
      }),
    );
  }

  const makeQuery = (): Promise<FleetAnswer> =>
    fleet
      .gateway('g3')
      .ask('POST', '/v1/query', JSON.stringify({ Name: 'web', Service: { Service: 'web' } }));

  test('keeps all keys, locks and services, and takes writes of every zone at every gateway', async () => {
    await writeEverywhere('old');
    await fleet.add({ name: 'g3', region: 'ap', program: gatewayCommand() });
    await fleet.untilTogether();
    await writeEverywhere('joined');
    // A light agent waits for the last upgrade, and serves its clients meanwhile.
    const urls = fleet.gateways.map(({ agent }) => agent.url);
    lightAgent = await startLightAgent(urls, { attaches: false, config: { services: [{ name: 'light' }] } });
    const host = new FleetClient(lightAgent.url);
    await host.untilKey('eu/g1/joined', 'joined');
    const waiting = await host.untilAnswer('/v1/grapevine/ready', ({ text }) =>
      text.includes('upgrade g1, g2'),
    );
    expect(waiting).toMatchObject({
      status: 503,
      text: expect.stringContaining('does not know light agents'),
    });
    host.close();
    if (commit === 'de4e47c') {
      // The owner does not know prepared queries yet.
      const refused = expect.stringContaining('g1 runs an older version');
      expect(await makeQuery()).toMatchObject({ status: 500, text: refused });
    }
    for (const name of ['g2', 'g1']) {
      const gateway = fleet.gateway(name);
      await gateway.terminate();
      await gateway.restart({ program: gatewayCommand() });
      await fleet.untilTogether();
      await writeEverywhere(`upgraded-${name}`);
      expect(await views()).toEqual(fleet.gateways.map(() => ({ holder: session, web: ['g1'] })));
    }
    await fleet
      .gateway('g1')
      .untilAnswer('/v1/health/service/light?passing', ({ text }) => text.includes('serfHealth'));
    await expectRecovered(fleet, fleet.gateway('g1'));
    await lightAgent.stop();
  }, 180_000);

  test('the old version refuses upgraded data, but joins with an empty disk, and carries what it does not know', async () => {
    expect(await makeQuery()).toMatchObject({ status: 200 });
    const g2 = fleet.gateway('g2');
    await g2.terminate();
    await expect(g2.restart({ program: old })).rejects.toThrow('was written by a newer Grapevine');
    await g2.restart({ program: gatewayCommand() });
    const g4 = await fleet.add({ name: 'g4', region: 'us', program: old });
    await fleet.untilTogether();
    await writeEverywhere('back');
    const follow = await fleet
      .gateway('g1')
      .put('/v1/grapevine/sharing/follow', '{"Home":"dc2","Keys":["a/"]}');
    expect([follow.status, follow.text]).toEqual([
      409,
      expect.stringContaining('needs a newer version on g4'),
    ]);
    expect(await views()).toEqual(fleet.gateways.map(() => ({ holder: session, web: ['g1'] })));
    await g4.terminate();
    await g4.restart({ program: gatewayCommand() });
    for (const gateway of fleet.gateways) {
      await gateway.untilAnswer('/v1/query/web/execute', ({ text }) => text.includes('"Node":"g1"'));
    }
  }, 240_000);

  test.each([
    ['an old', 'a new'],
    ['a new', 'an old'],
  ])('%s gateway fetches the whole state of %s one, in many pages', async (newcomer) => {
    const programs = newcomer === 'an old' ? [gatewayCommand(), old] : [old, gatewayCommand()];
    const pair = await FleetProcess.start({
      detectsFailures: true,
      regions: ['eu'],
      program: must(programs[0]),
    });
    try {
      const first = pair.gateway('g1');
      for (let from = 0; from < 5000; from += 50) {
        const set = (nth: number): object => ({ KV: { Verb: 'set', Key: `k/${from + nth}`, Value: 'eA==' } });
        await first.json(
          '/v1/txn',
          Array.from({ length: 50 }, (_, nth) => set(nth)),
        );
      }
      // A gateway that has collected tombstones sends a newcomer its state instead of its log.
      await first.terminate();
      const db = new Database(join(first.agent.dataDir, databaseFile));
      db.prepare("INSERT OR REPLACE INTO meta VALUES ('collected-below', ?)").run(String(Date.now() * 1000));
      db.close();
      await first.restart();
      const second = await pair.add({ name: 'g2', region: 'eu', program: must(programs[1]) });
      await pair.until('all keys are there', async () => (await second.keys('k/')).size === 5000);
      expect((await second.status()).Totals['replication_transfer_rows']).toBeGreaterThanOrEqual(5000);
    } finally {
      await pair.close();
    }
  });
});

for (const commit of ['f88db4f2', '3bf09e90', '1aedc18e'])
  describeMixedMigration(commit, { keepsNodes: false });
for (const commit of ['eda9dbd6', '93767d85']) describeMixedMigration(commit, { keepsNodes: true });

const describeDowngrade = hasCommit('f88db4f2') ? describe : describe.skip;

describeDowngrade('a group that is downgraded to 0.3 as the manual says', () => {
  let fleet: FleetProcess;
  afterAll(() => fleet?.close(), 60_000);

  test('keeps its keys and a lock', async () => {
    fleet = await FleetProcess.start({ regions: ['eu', 'eu', 'eu'], isGroup: true });
    const program = releasedProgram('f88db4f2');
    await fleet.untilTolerant();
    const g1 = fleet.gateway('g1');
    await g1.json('/v1/catalog/register', { Node: 'host', Address: '192.0.2.1' });
    const { ID } = await g1.json<{ ID: string }>('/v1/session/create', { Node: 'host', NodeChecks: [] });
    expect((await g1.put(`/v1/kv/lock?acquire=${ID}`)).text).toBe('true');
    for (const gateway of fleet.gateways) {
      const { dataDir, url } = gateway.agent;
      const follow = (text: string): Promise<string> =>
        inShell(commandsOf('upgrade', text).replaceAll('/var/lib/grapevine', dataDir), {
          cwd: fleet.place,
          env: { CONSUL_HTTP_ADDR: url },
          signal: AbortSignal.timeout(120_000),
        });
      await gateway.putKey(`written/${gateway.name}`, 'later');
      await gateway.terminate();
      await follow('mv grapevine.db');
      await gateway.restart({ program });
      await follow('until grapevine status');
    }
    expect((await g1.keys('written/', 'recurse&consistent')).size).toBe(3);
    expect((await g1.key('lock', 'consistent'))?.session).toBe(ID);
    await expectRecovered(fleet, g1);
  }, 400_000);
});
