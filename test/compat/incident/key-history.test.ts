import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { KeyHistoryBody, KeyVersion } from '../../../compat/incident/bodies.ts';
import { behindMs } from '../../../compat/incident/check-history.ts';
import { must } from '../../../src/kernel/assert.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';

const config = { grapevine: { history: { enabled: true } } };
const historyOf = (at: FleetGateway, path: string): Promise<KeyHistoryBody> =>
  at.json(`/v1/grapevine/history/kv/${path}`);
const text = (version: KeyVersion | null): string | null =>
  version && Buffer.from(version.Value ?? '', 'base64').toString();
const set = (Key: string, value: string): object => ({ KV: { Verb: 'set', Key, Value: btoa(value) } });

describe.each([
  ['one owner', {}],
  ['a group', { isGroup: true }],
] as const)('the history of keys with %s', (_, plan) => {
  let fleet: FleetProcess;
  let owner: FleetGateway;
  let [asked, other] = [] as unknown as [FleetGateway, FleetGateway];

  /** The changes of a key at each gateway, which must be equal: action, earlier value, later value. */
  async function changesOf(key: string): Promise<unknown> {
    const all = [];
    for (const gateway of fleet.gateways) {
      await gateway.key(key, 'consistent');
      const { Changes } = await historyOf(gateway, key);
      for (const change of Changes)
        expect(change).toMatchObject({
          Author: { Token: '', Host: '127.0.0.1' },
          GapAfter: false,
          GapWithin: false,
        });
      all.push(Changes.map(({ Action, Before, After }) => [Action, text(Before), text(After)]));
    }
    expect(all).toEqual([all[0], all[0], all[0]]);
    return all[0];
  }

  beforeAll(async () => {
    fleet = await FleetProcess.start({ regions: ['eu', 'eu', 'eu'], config, ...plan });
    owner = 'isGroup' in plan ? await fleet.leader() : must(fleet.gateways[0]);
    [asked, other] = fleet.gateways.filter((each) => each !== owner) as [FleetGateway, FleetGateway];
  });
  afterAll(() => fleet?.close());

  test('every kind of write has its author at every gateway, and a write without an effect leaves no trace', async () => {
    const { ID } = await asked.json<{ ID: string }>('/v1/session/create', {});
    const failing = { KV: { Verb: 'check-not-exists', Key: 'a/key' } };
    for (const [method, path, body] of [
      ['PUT', 'kv/a/key', 'one'],
      ['PUT', 'kv/a/key', 'one'],
      ['PUT', 'kv/a/key?cas=0', 'refused'],
      ['PUT', 'txn', JSON.stringify([set('a/key', 'rolled back'), failing])],
      [
        'PUT',
        'txn',
        JSON.stringify([set('a/key', 'never visible'), set('a/other', ''), set('a/key', 'two')]),
      ],
      ['PUT', `kv/a/key?acquire=${ID}`, 'two'],
      ['PUT', `kv/a/key?release=${ID}`, 'two'],
      ['DELETE', 'kv/a/key', ''],
      ['PUT', 'kv/a/key?cas=0', 'three'],
      ['DELETE', 'kv/a/?recurse', ''],
    ] as const) {
      await asked.ask(method, `/v1/${path}`, body);
      await other.key('a/key', 'consistent');
    }
    expect(await changesOf('a/key')).toEqual([
      ['deleted', 'three', null],
      ['created', null, 'three'],
      ['deleted', 'two', null],
      ['unlocked', 'two', 'two'],
      ['locked', 'two', 'two'],
      ['changed', 'one', 'two'],
      ['created', null, 'one'],
    ]);
  });

  test('the deletion of a large tree is recorded for each key, and a list says how many it leaves out', async () => {
    for (let part = 0; part < 12; part++)
      await asked.json(
        '/v1/txn',
        Array.from({ length: 100 }, (__, n) => set(`tree/${100 * part + n}`, 'leaf')),
      );
    await other.key('tree/0', 'consistent');
    await asked.ask('DELETE', '/v1/kv/tree/?recurse');
    for (const key of ['tree/0', 'tree/999'])
      expect(await changesOf(key)).toEqual([
        ['deleted', 'leaf', null],
        ['created', null, 'leaf'],
      ]);
    const { stdout } = await other.cli('kv', 'history', '-recurse', 'tree/');
    expect(stdout.match(/tree\/\d+ +2 +deleted from 127.0.0.1/g)).toHaveLength(20);
    expect(stdout).toContain('1,180 more keys have changed');
  });

  test('the printed command puts a binary value and its flags back, but not under a lock', async () => {
    const value = Buffer.from([0, 255, 10, 13]);
    await asked.ask('PUT', '/v1/kv/binary?flags=18446744073709551615', value);
    await asked.ask('DELETE', '/v1/kv/binary');
    const { stdout } = await asked.cli('kv', 'history', 'binary');
    const command = must(/grapevine (kv history -restore.*)/.exec(stdout)?.[1]).split(' ');
    expect(await owner.cli(...command)).toMatchObject({ code: 0 });
    expect((await owner.get('/v1/kv/binary')).text).toContain(
      `"Flags":18446744073709551615,"Value":"${value.toString('base64')}"`,
    );
    const { ID } = await owner.json<{ ID: string }>('/v1/session/create', {});
    await owner.put(`/v1/kv/binary?acquire=${ID}`, 'holder');
    expect(await owner.cli(...command)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('is locked'),
    });
  });

  test('vault/ is not recorded, and no archive has the history', async () => {
    for (const key of ['vault/core', 'plain'])
      for (const value of [`old-${key}`, `new-${key}`]) await owner.putKey(key, value);
    expect(await historyOf(owner, 'vault/core')).toMatchObject({
      Changes: [],
      Notes: [expect.stringContaining('grapevine.history.exclude')],
    });
    const archive = join(fleet.place, 'backup.tgz');
    expect(await owner.cli('snapshot', 'save', archive)).toMatchObject({ code: 0 });
    const unpacked = gunzipSync(readFileSync(archive));
    expect(['new-plain', 'beforeStamp'].map((each) => unpacked.includes(each))).toEqual([true, false]);
  });

  test('after a purge, no file of any gateway has the deleted value', async () => {
    const holders = (): string[] =>
      fleet.gateways.flatMap(({ agent: { dataDir } }) =>
        readdirSync(dataDir, { recursive: true, withFileTypes: true })
          .filter((entry) => entry.isFile())
          .map(({ parentPath, name }) => join(parentPath, name))
          .filter((file) => readFileSync(file).includes('LEAKED-')),
      );
    await owner.putKey('leak/key', 'LEAKED-'.repeat(2000));
    await changesOf('leak/key');
    await owner.ask('DELETE', '/v1/kv/leak/key', '');
    expect(await changesOf('leak/key')).toHaveLength(2);
    expect(holders().join()).toContain('grapevine.db');
    expect(await asked.cli('kv', 'history', '-purge', 'leak/')).toMatchObject({ code: 0 });
    expect(holders()).toEqual([]);
  });

  test('a gateway that was away shows the gap, and a purge names it until it is back', async () => {
    for (const key of ['secret/key', 'missed']) await owner.putKey(key, 'one');
    await other.untilKey('missed', 'one');
    await historyOf(other, 'missed');
    await other.kill();
    for (const value of ['two', 'three']) await owner.putKey('missed', value);
    const missing = await asked.cli('kv', 'history', '-purge', 'secret/');
    expect([missing.code, missing.stderr]).toEqual([1, expect.stringContaining(`but not at ${other.name}`)]);
    await other.restart();
    await other.untilKey('missed', 'three');
    const { Changes, Notes } = await historyOf(other, 'missed');
    expect([text(Changes[0]?.After ?? null), Changes[0]?.GapWithin]).toEqual([
      'three',
      text(Changes[0]?.Before ?? null) !== 'two',
    ]);
    expect(Notes.join()).toContain('this server was stopped');
    await fleet.untilTogether();
    expect(await asked.cli('kv', 'history', '-purge', 'secret/')).toMatchObject({ code: 0 });
    expect(await changesOf('secret/key')).toEqual([]);
  });
});

describe('a single gateway', () => {
  let fleet: FleetProcess;
  const fileOf = (gateway: FleetGateway): string => join(gateway.agent.dataDir, 'history.db');
  beforeAll(async () => {
    fleet = await FleetProcess.start({ regions: ['eu'] });
  });
  afterAll(() => fleet?.close());

  test('keeps no history unless it is configured, and says how to turn it on', async () => {
    const gateway = must(fleet.gateways[0]);
    await gateway.putKey('key', 'one');
    const { code, stderr } = await gateway.cli('kv', 'history', 'key');
    expect([code, stderr, existsSync(fileOf(gateway))]).toEqual([
      1,
      expect.stringContaining('history { enabled = true }'),
      false,
    ]);
  });

  test('does not guess the author of a write whose owner keeps no history', async () => {
    const gateway = await fleet.add({ name: 'keeper', region: 'eu', config });
    await gateway.untilKey('key', 'one');
    await gateway.putKey('key', 'two');
    const { stdout } = await gateway.cli('kv', 'history', 'key');
    expect(stdout).toMatch(/changed by an unknown author\n.*\n {2}-one\n {2}\+two\n {2}Gap: /);
  });

  test('gives no exact time for a failure that began while it was frozen', async () => {
    const [owner, gateway] = [must(fleet.gateways[0]), fleet.gateway('keeper')];
    const report = (Status: string) =>
      owner.json('/v1/catalog/register', {
        Node: 'db',
        Address: '192.0.2.1',
        Check: { Name: 'disk', Status },
      });
    const untilSeen = (status: string) =>
      gateway.untilAnswer('/v1/health/node/db?stale', (answer) => answer.text.includes(status));
    await report('passing');
    await untilSeen('passing');
    gateway.pause();
    await delay(behindMs);
    await report('critical');
    gateway.resume();
    await untilSeen('critical');
    expect(await gateway.json('/v1/grapevine/why/node/db')).toMatchObject({
      FailingSince: { OrEarlier: true },
    });
  });

  test.each([
    ['damaged', (file: string) => writeFileSync(file, 'x'.repeat(8192))],
    ['unusable', (file: string) => [rmSync(file), mkdirSync(file)]],
  ])('takes writes while the file of the history is %s, and logs that', async (state, spoil) => {
    const gateway = fleet.gateway('keeper');
    await gateway.terminate();
    spoil(fileOf(gateway));
    await gateway.restart();
    await fleet.untilTogether();
    await gateway.putKey('key', state);
    const logged =
      state === 'damaged'
        ? /history of keys was not written.*begins anew/
        : /history of keys was not written.*EISDIR/;
    await fleet.until('the warning', () => Promise.resolve(logged.test(gateway.agent.output())));
    await gateway.putKey('key', 'again');
    expect((await gateway.get('/v1/grapevine/history/kv/key')).status).toBe(state === 'damaged' ? 200 : 500);
  });
});
