import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { FleetClient } from '../support/fleet-client.ts';
import { eventually, ReferenceFleet } from '../support/reference/fleet.ts';
import { plan } from '../../cli/undo/plan.ts';
import { presentKeys, writeChanges } from '../../cli/undo/requests.ts';
import { Api } from '../../compat/client/api.ts';
import { projectRoot } from '../support/agent-process.ts';
import { inShell } from '../support/manual.ts';
import { fleetFile } from '../support/reference/grapevine.ts';
import { expectRecovered, followManual, rebuild } from '../support/reference/recovery.ts';
import { startGateway } from '../support/gateway-process.ts';

let fleet: ReferenceFleet;

const at = (name: string): FleetClient => fleet.machine(name).api;
const valuesOf = (...keys: readonly string[]): Promise<unknown> =>
  Promise.all(keys.map(async (key) => (await at('eu-1').key(key, 'consistent'))?.value));

/** Returns the session. */
async function lock(host: string, key: string, session?: string): Promise<string> {
  const id = session ?? (await at(host).json<{ ID: string }>('/v1/session/create', { TTL: '1h' })).ID;
  expect((await at(host).put(`/v1/kv/${key}?acquire=${id}`, 'held')).text).toBe('true');
  return id;
}

// These tests share the fleet and run in order.
describe('in the reference fleet', () => {
  beforeAll(async () => {
    fleet = await ReferenceFleet.start({
      hosts: ['eu', 'us'],
      serverConfig: { grapevine: { quotas: [{ prefix: 'us/job/', max_bytes: '100KiB' }] } },
      prepare: (machine) => machine.isServer && machine.write('quotas.hcl', fleetFile('quotas.hcl')),
    });
  }, 300_000);
  afterAll(() => fleet?.close(), 120_000);

  test('a quota refuses a writer of another region until its tree is deleted, and that is logged', async () => {
    const write = async (n: number): Promise<number> =>
      (await at('web-1').put(`/v1/kv/us/job/${n}`, 'x'.repeat(90_000))).status;
    expect([await write(1), await write(2)]).toEqual([200, 507]);
    await eventually(async () =>
      (await at('eu-1').get('/v1/grapevine/status')).text.includes('88% of their quota'),
    );
    await at('eu-1').ask('DELETE', '/v1/kv/us/job/?recurse');
    expect(await write(2)).toBe(200);
    await at('eu-1').json('/v1/txn', [{ KV: { Verb: 'delete-tree', Key: 'us/job/2' } }]);
    const { AccessorID } = await at('eu-1').json<{ AccessorID: string }>('/v1/acl/token/self');
    const line = new RegExp(`delete a tree.*us/job/.*${AccessorID}.*from=127`, 'g');
    await eventually(async () => fleet.machine('eu-1').output().match(line)?.length === 2, 30_000);
    await expectRecovered(fleet);
  });

  test('kv undo puts a tree back, and spares locks and newer keys', async () => {
    for (const key of ['app/a', 'app/b', 'app/leader']) await at('web-1').putKey(key, 'good');
    await followManual(fleet, 'snapshot save', 'web-2');
    await at('web-1').ask('DELETE', '/v1/kv/app/?recurse');
    for (const key of ['app/b', 'app/new']) await at('web-1').putKey(key, 'later');
    await lock('web-1', 'app/leader');
    expect(await followManual(fleet, 'kv undo', 'web-2')).toMatch(/app\/leader \(locked.*app\/new \(newer/s);
    expect(await valuesOf('app/a', 'app/b', 'app/leader', 'app/new')).toEqual([
      'good',
      'good',
      'held',
      'later',
    ]);
    await expectRecovered(fleet);
  });

  test('an undo over several owners leaves a concurrent write alone', async () => {
    const api = new Api({ httpAddr: fleet.machine('web-1').url, token: fleet.tokens.app });
    const keys = ['eu/1', 'eu/2', 'eu/3', 'us/1', 'us/2'];
    const wanted = new Map(keys.map((key) => [key, { flags: 0n, session: '', value: Buffer.from('good') }]));
    for (const key of ['eu/2', 'us/1']) await at('web-2').putKey(key, 'bad');
    const { changes } = plan(wanted, await presentKeys(api, ''), { deletes: false, followed: [] });
    await at('web-2').putKey('eu/2', 'concurrent');
    const named: string[] = [];
    await writeChanges(api, changes, ({ key }, problem) => problem && named.push(key));
    expect([named, await valuesOf(...keys)]).toEqual([
      ['eu/2'],
      ['good', 'concurrent', 'good', 'good', 'good'],
    ]);
  });

  test('one request restores both regions, their sessions and the ACLs, and takes no lock from a surviving session', async () => {
    const [survivor, ended] = [await lock('web-2', 'us/kept'), await lock('web-2', 'eu/back')];
    await fleet.run(['share', '-keys=global/']);
    await followManual(fleet, 'snapshot save');
    await at('web-2').put(`/v1/session/destroy/${ended}`);
    await lock('web-2', 'eu/later', survivor);
    const newer = await lock('web-2', 'eu/newer');
    for (const key of ['eu/1', 'us/1', 'us/new']) await at('web-1').putKey(key, 'bad');
    const { AccessorID } = await at('eu-1').json<{ AccessorID: string }>('/v1/acl/token', {});
    expect(await followManual(fleet, 'snapshot restore', 'web-2')).toMatch(
      /^Restored snapshot\nNote: left alone.*"eu\/later"\n$/,
    );
    expect(await valuesOf('eu/1', 'us/1', 'us/new', 'eu/newer')).toEqual([
      'good',
      'good',
      undefined,
      undefined,
    ]);
    const holders = ['us/kept', 'eu/later', 'eu/back'].map(
      async (key) => (await at('eu-1').key(key, 'consistent'))?.session,
    );
    expect(await Promise.all(holders)).toEqual([survivor, survivor, ended]);
    const renewals = [survivor, ended, newer].map(
      async (id) => (await at('web-2').put(`/v1/session/renew/${id}`)).status,
    );
    expect(await Promise.all(renewals)).toEqual([200, 200, 404]);
    expect((await at('eu-1').get('/v1/acl/tokens?consistent')).text).not.toContain(AccessorID);
    expect(await at('eu-1').json('/v1/grapevine/status')).toMatchObject({ RestoreLeft: [] });
    expect(fleet.output(1000)).toMatch(/request to restore a snapshot.*accessor=/);
    await expectRecovered(fleet);
  });

  test('status names the parts of an interrupted restore until it is repeated', async () => {
    const lone = await startGateway();
    for (let from = 0; from < 30_000; from += 60) {
      const ops = Array.from({ length: 60 }, (_, n) => ({ KV: { Verb: 'set', Key: `us/${from + n}` } }));
      await (await fetch(`${lone.url}/v1/txn`, { method: 'PUT', body: JSON.stringify(ops) })).arrayBuffer();
    }
    const archive = Buffer.from(await (await fetch(`${lone.url}/v1/snapshot`)).arrayBuffer());
    await lone.stop();
    const left = 'has not finished the keys of group us, the ACLs of group eu';
    const isNamed = async (): Promise<boolean> =>
      (await at('us-2').get('/v1/grapevine/status')).text.includes(left);
    const leader = await fleet.leader(fleet.machine('us-1'));
    const restoring = at('eu-1').ask('PUT', '/v1/snapshot', archive);
    // The leader of `us` dies while it restores its keys.
    const first = async (): Promise<string | undefined> =>
      (await at('eu-1').json<{ RestoreLeft: string[] }>('/v1/grapevine/status')).RestoreLeft[0];
    await eventually(async () => (await first()) === 'the keys of group us');
    await leader.kill();
    expect((await restoring).text).toContain(left);
    await leader.restart();
    await eventually(isNamed);
    await followManual(fleet, 'snapshot restore', 'us-2');
    expect(await isNamed()).toBe(false);
    await expectRecovered(fleet);
  });

  test("the timer's service saves an archive, and keeps the newest", async () => {
    const unit = readFileSync(join(projectRoot(), 'deploy/systemd/grapevine-snapshot.service'), 'utf8');
    const commands = unit
      .match(/(?<=^ExecStart=).*/gm)
      ?.join('\n')
      .replaceAll(/([$%])\1/g, '$1');
    const { url, directory: cwd } = fleet.machine('web-1');
    const env = { CONSUL_HTTP_ADDR: url, CONSUL_HTTP_TOKEN: fleet.tokens.root, KEEP: '2' };
    await inShell(`touch grapevine-2001Z.tgz grapevine-2002Z.tgz\n${commands}`, { cwd, env });
    expect(readdirSync(cwd).filter((name) => name.endsWith('.tgz'))).toEqual([
      'grapevine-2002Z.tgz',
      expect.stringMatching(/T\d{6}Z/),
    ]);
    await expectRecovered(fleet);
  });

  test('while a region has no majority, the other saves and names its zone, and nothing is restored', async () => {
    await at('eu-1').putKey('eu/1', 'later');
    await Promise.all(['us-1', 'us-2'].map((name) => fleet.machine(name).terminate()));
    const file = join(fleet.machine('eu-1').directory, 'partial.tgz');
    const failure = { status: 500, text: expect.stringContaining('-stale') };
    await Promise.all([
      expect(fleet.run(['snapshot', 'save', file])).resolves.toMatch(/"us\/" was not confirmed.* old/),
      expect(at('eu-1').get('/v1/snapshot?consistent')).resolves.toMatchObject(failure),
      expect(at('us-3').get('/v1/snapshot')).resolves.toMatchObject(failure),
      expect(at('us-3').get('/v1/snapshot?stale')).resolves.toHaveProperty('status', 200),
      expect(followManual(fleet, 'snapshot restore')).rejects.toThrow('nothing was restored'),
    ]);
    expect(await fleet.run(['snapshot', 'inspect', file])).toContain('"us/" was not confirmed');
    expect(await valuesOf('eu/1')).toEqual(['later']);
  });

  test('after the recipe for a lost region nothing needs attention, and the region rejoins when it is started', async () => {
    const lost = fleet.servers.filter(({ region }) => region === 'us');
    await fleet.machine('us-3').kill();
    await eventually(
      async () => (await fleet.run(['members', '-status=failed'])).match(/us-\d/g)?.length === 3,
    );
    await fleet.run(['zone', 'takeover', '-all-of=us', '-reason=lost']);
    for (const { name } of lost) await fleet.run(['force-leave', '-prune', name]);
    await at('eu-1').putKey('us/after', 'taken over');
    await expectRecovered(fleet);
    await Promise.all(lost.map((server) => server.restart()));
    await at('us-1').untilKey('us/after', 'taken over');
    await expectRecovered(fleet, 'us-1');
  }, 300_000);

  test('after the loss of all servers, the recipe brings back keys, tokens and hosts, and names the share', async () => {
    await Promise.all(fleet.servers.map((server) => server.wipe()));
    expect(await rebuild(fleet)).toContain('not restored: the share of the keys "global/"');
    await eventually(
      async () => (await at('web-2').json<unknown[]>('/v1/health/service/web?passing')).length === 2,
    );
    expect(await valuesOf('eu/1', 'us/1')).toEqual(['good', 'good']);
    await expectRecovered(fleet);
  });
});
