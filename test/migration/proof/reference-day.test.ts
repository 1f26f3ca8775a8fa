import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';

const lockKey = 'service/pg/leader';

describeRealConsul('the day of the runbook on the reference fleet, with two regions and zones', () => {
  let consul: ReferenceFleet;
  let fleet: ReferenceFleet;
  let balanced: FleetClient;
  afterAll(async () => {
    balanced?.close();
    await fleet?.close();
    await consul?.close();
  }, 120_000);

  /** Each request goes to the next server. Every write is read at once, and every `?cas=` has the current index. */
  async function countThroughBalancer(phase: string): Promise<void> {
    for (const key of ['counter', 'eu/counter', 'us/counter']) {
      await balanced.putKey(key, '0');
      for (let n = 0; n < 6; n++) {
        // Across regions only a consistent read is promised the latest write, once the gateways own the key.
        const isRemote = key.startsWith('us/') && phase !== 'local-reads';
        const read = await balanced.key(key, isRemote ? 'consistent' : '');
        const txn = [{ KV: { Verb: 'cas', Key: key, Value: btoa(String(n + 1)), Index: read?.modifyIndex } }];
        const written =
          n % 2 === 0
            ? (await balanced.put(`/v1/kv/${key}?cas=${read?.modifyIndex}`, String(n + 1))).text === 'true'
            : (await balanced.put('/v1/txn', JSON.stringify(txn))).status === 200;
        expect([phase, key, read?.value, written]).toEqual([phase, key, String(n), true]);
      }
    }
  }

  async function sessionOn(host: Machine): Promise<string> {
    const session = { Name: `pg-${host.name}`, TTL: '1h', LockDelay: '1ms' };
    return (await host.client(consul.tokens.app).json<{ ID: string }>('/v1/session/create', session)).ID;
  }

  function dryRun(host: Machine): ReturnType<typeof runCommand> {
    const [program, ...args] = fleet.swapCommand(host);
    const env = { CONSUL_HTTP_TOKEN: consul.tokens.root };
    return runCommand(must(program), [...args, '-dry-run'], { cwd: host.directory, env });
  }

  test('needs no -force, no -skip, and one switchover', async () => {
    consul = await ReferenceFleet.start({ system: 'consul', layout: 'one region', hosts: ['eu', 'eu'] });
    const [leader, standby] = [consul.machine('web-1'), consul.machine('web-2')];
    const first = await sessionOn(leader);
    await sessionOn(standby);
    expect((await leader.api.put(`/v1/kv/${lockKey}?acquire=${first}`)).text).toBe('true');
    fleet = await ReferenceFleet.start({ source: consul });
    balanced = new FleetClient(fleet.balancer.url, {
      token: consul.tokens.app,
      ca: readFileSync(fleet.caFile, 'utf8'),
    });

    expect(await fleet.run(['migrate', 'plan'])).toContain('standbys first');
    expect(await fleet.run(['migrate', 'run', '-to=local-reads'])).toContain(
      'keys below "us/": shadow -> local-reads',
    );
    await countThroughBalancer('local-reads');

    expect(await dryRun(leader)).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/Loss: session "pg-web-1".*"service\/pg\/leader"/),
    });
    expect(await dryRun(standby)).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('Warning: session "pg-web-2"'),
    });
    await fleet.swap(standby);
    const second = await sessionOn(standby);
    expect((await leader.api.put(`/v1/kv/${lockKey}?release=${first}`)).text).toBe('true');
    await eventually(
      async () => (await standby.api.put(`/v1/kv/${lockKey}?acquire=${second}`)).text === 'true',
    );
    await fleet.swap(leader);

    const holder = async (): Promise<string | undefined> =>
      (await balanced.key(lockKey, 'consistent'))?.session;
    const cutOver = (): Promise<string> =>
      fleet.run(['migrate', 'run', '-to=cutover', '-evidence=2s', '-yes']);
    await cutOver();
    await countThroughBalancer('cutover');
    expect(await holder()).toBe(second);

    // The rollback waits for the leader of the group us, which restarts meanwhile.
    const groups = await must(fleet.servers[0]).api.json<{ Name: string; Leader: string }[]>(
      '/v1/grapevine/groups',
    );
    const usLeader = fleet.machine(must(groups.find(({ Name }) => Name === 'us')).Leader);
    await usLeader.kill();
    await Promise.all([
      fleet.run(['migrate', 'run', '-to=local-reads']),
      delay(2000).then(() => usLeader.restart()),
    ]);
    await countThroughBalancer('local-reads');
    expect(await holder()).toBe(second);

    await cutOver();
    const finished = await fleet.run(['migrate', 'finish', '-yes', `-from=${must(consul.servers[0]).url}`]);
    expect(finished).toMatch(/Delete the migration token.*Consul can be turned off/s);
    await Promise.all(consul.servers.map((server) => server.kill()));
    for (const back of [
      ['run', '-to=local-reads'],
      ['phase', '', 'cutover'],
    ])
      expect((await fleet.command(['migrate', ...back])).code).toBe(1);
    expect(await fleet.run(['migrate', 'status'])).toContain('The migration is finished');
    expect(await fleet.run(['zone', 'list'])).not.toContain('_gw/rehearsal');
    await countThroughBalancer('final');
    expect(await holder()).toBe(second);
  }, 900_000);
});
