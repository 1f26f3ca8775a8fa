import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import Database from 'better-sqlite3';
import { databaseFile } from '../../src/io/host/data-dir.ts';
import { must } from '../../src/kernel/assert.ts';
import { expectRecovered } from '../fleet/recovered.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { releasedProgram } from '../support/released.ts';

// Gateways of the last release and of today, each with a zone of its own. rolling-upgrade.test.ts has a group under load.

test('two regions that are upgraded and downgraded again, one gateway at a time, keep their keys, a lock and a service', async () => {
  const old = releasedProgram();
  const fleet = await FleetProcess.start({ regions: ['eu', 'us'], program: old });
  try {
    await fleet.delegate('us/', 'g2');
    const g1 = fleet.gateway('g1');
    const { ID } = await g1.json<{ ID: string }>('/v1/session/create', { TTL: '3600s' });
    expect((await g1.put(`/v1/kv/us/lock?acquire=${ID}`, 'held')).text).toBe('true');
    await g1.put('/v1/agent/service/register', JSON.stringify({ Name: 'web', Port: 8080 }));
    const written: string[] = [];
    const steps = [
      ['g2', gatewayCommand()],
      ['g1', gatewayCommand()],
      ['g1', old],
      ['g2', old],
    ] as const;
    for (const [nth, [name, program]] of steps.entries()) {
      await fleet.gateway(name).terminate();
      await fleet.gateway(name).restart({ program });
      await fleet.untilTogether();
      for (const writer of fleet.gateways)
        for (const key of ['eu', 'us'].map((zone) => `${zone}/${writer.name}/${nth}`)) {
          await writer.putKey(key, key);
          written.push(key);
        }
      // The session of g1 takes a lock at the other owner, which needs an intent.
      expect((await g1.put(`/v1/kv/us/lock-${nth}?acquire=${ID}`)).text).toBe('true');
      for (const reader of fleet.gateways) {
        for (const key of written) await reader.untilKey(key, key);
        expect((await reader.put(`/v1/session/renew/${ID}`)).status).toBe(200);
        expect((await reader.key('us/lock'))?.session).toBe(ID);
        expect(await reader.json('/v1/health/service/web?passing')).toMatchObject([{ Node: { Node: 'g1' } }]);
      }
    }
    await expectRecovered(fleet, g1);
  } finally {
    await fleet.close();
  }
});

test.each([
  ['an old', 'a new'],
  ['a new', 'an old'],
])('%s gateway fetches the whole state of %s one, in many pages', async (newcomer) => {
  const old = releasedProgram();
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
    db.exec("DELETE FROM meta WHERE name = 'data-upgraded'");
    db.close();
    await first.restart();
    const second = await pair.add({ name: 'g2', region: 'eu', program: must(programs[1]) });
    await pair.until('all keys are there', async () => (await second.keys('k/')).size === 5000);
    expect((await second.status()).Totals['replication_transfer_rows']).toBeGreaterThanOrEqual(5000);
  } finally {
    await pair.close();
  }
});
