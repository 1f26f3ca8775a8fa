import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../src/kernel/assert.ts';
import { until } from '../support/until.ts';
import { FleetProcess, type FleetGateway } from '../support/fleet-process.ts';
import { expectRecovered } from './recovered.ts';

describe('three servers with bootstrap_expect = 3', () => {
  let cluster: FleetProcess;
  const others = (server: FleetGateway): FleetGateway[] => cluster.gateways.filter((each) => each !== server);

  beforeAll(async () => {
    cluster = await FleetProcess.start({ isGroup: true, namePrefix: 's', regions: ['dc1', 'dc1', 'dc1'] });
    await cluster.untilTolerant();
  }, 180_000);
  afterAll(() => cluster?.close(), 60_000);

  test('show a write at a standby that was frozen during it, in the first read for which the leader vouches', async () => {
    const leader = await cluster.leader();
    const standby = must(others(leader)[0]);
    await standby.key('frozen');
    standby.pause();
    await leader.putKey('frozen', 'new').finally(() => standby.resume());
    let text = '';
    await until(async () => {
      const answer = await standby.get('/v1/kv/frozen?raw');
      ({ text } = answer);
      return (
        answer.headers['x-consul-knownleader'] === 'true' && answer.headers['x-consul-lastcontact'] === '0'
      );
    });
    expect(text).toBe('new');
  }, 120_000);

  test('repair a row that is damaged while they run, without showing it and without help', async () => {
    const leader = await cluster.leader();
    const standby = must(others(leader)[0]);
    // SQLite does not cache the further pages of a long value.
    const value = `${'x'.repeat(10_000)}limit=0001${'x'.repeat(10_000)}`;
    await leader.putKey('a/limit', value);
    await standby.key('a/limit');
    // A stop moves the row from SQLite's log into the file.
    await standby.terminate();
    await standby.restart();
    const file = join(standby.agent.dataDir, 'grapevine.db');
    const [bytes, descriptor] = [readFileSync(file), openSync(file, 'r+')];
    for (let at = bytes.indexOf('limit=0001'); at >= 0; at = bytes.indexOf('limit=0001', at + 1))
      writeSync(descriptor, 'limit=0009', at);
    closeSync(descriptor);
    let shown = '';
    await until(async () => {
      const { status, text } = await standby
        .get('/v1/kv/a/?recurse&stale')
        .catch(() => ({ status: 0, text: '' }));
      shown = text;
      return status === 200;
    });
    expect(shown).toContain(btoa(value));
    expect(standby.agent.output()).toContain('They are removed, and the gateway fetches them from a peer');
    await cluster.untilTolerant();
  }, 300_000);

  test('keep a write that the leader acknowledged just before it lost its disk, and give it a seat again', async () => {
    const leader = await cluster.leader();
    await leader.putKey('last', 'kept');
    await leader.kill();
    await leader.loseData();
    for (const server of others(leader)) expect((await server.key('last', 'consistent'))?.value).toBe('kept');
    await leader.restart();
    await cluster.untilTolerant();
    await expectRecovered(cluster, leader);
    // With one of the two others stopped, a write needs the new seat.
    await must(others(leader)[0]).terminate();
    await leader.putKey('after', 'written');
    expect((await leader.key('last', 'consistent'))?.value).toBe('kept');
  }, 300_000);
});

test('five servers with bootstrap_expect = 5 keep a lock and take writes after two leaders were killed, but not three', async () => {
  const cluster = await FleetProcess.start({ isGroup: true, regions: ['dc1', 'dc1', 'dc1', 'dc1', 'dc1'] });
  try {
    await cluster.untilTolerant();
    let living = cluster.gateways;
    const killLeader = async (): Promise<FleetGateway> => {
      const leader = await cluster.leader(living);
      await leader.kill();
      living = living.filter((each) => each !== leader);
      return must(living[0]);
    };
    const first = await cluster.leader();
    const { ID } = await first.json<{ ID: string }>('/v1/session/create', { TTL: '60s', Checks: [] });
    expect((await first.put(`/v1/kv/lock?acquire=${ID}`, 'held')).text).toBe('true');
    await killLeader();
    const survivor = await killLeader();
    await cluster.leader(living);
    await survivor.putKey('after', 'written');
    expect((await survivor.put(`/v1/session/renew/${ID}`)).status).toBe(200);
    expect(await survivor.json('/v1/kv/lock?consistent')).toMatchObject([{ Session: ID }]);
    expect((await (await killLeader()).put('/v1/kv/late', 'never')).status).toBe(500);
  } finally {
    await cluster.close();
  }
}, 300_000);
