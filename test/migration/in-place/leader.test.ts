import { randomUUID } from 'node:crypto';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { migrationRules } from '../../../migration/init/migration-token.ts';
import { must } from '../../../src/kernel/assert.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { InPlaceSite, type Server } from './site.ts';

jest.setTimeout(300_000);

// These tests share their processes, and each goes on from the one before.
describeRealConsul('the swap of a server that cannot hand over its leadership', () => {
  let site: InPlaceSite;
  let leader: Server;
  const snapshots = (): readonly string[] => readdirSync(join(leader.machine.dataDir, 'raft/snapshots'));

  /** A flag that replaces the management token in Consul's files. */
  function withToken(master: string): string {
    const file = join(site.out, 'token.json');
    writeFileSync(file, JSON.stringify({ acl: { tokens: { master } } }));
    return `-config-file=${file}`;
  }

  beforeAll(async () => {
    site = await InPlaceSite.start();
    await site.run(['migrate', 'init', `-out=${site.out}`]);
    const { api } = site.servers[0];
    // Without operator:write, no version of Consul hands over.
    const Name = 'grapevine-migration-in-place';
    const { ID } = await api.json<{ ID: string }>(`/v1/acl/policy/name/${Name}`);
    await api.json(`/v1/acl/policy/${ID}`, { Name, Rules: migrationRules(false) });
    await Promise.all(site.servers.map((server) => server.startGateway()));
    const address = await api.json<string>('/v1/status/leader');
    leader = must(site.servers.find(({ machine }) => address.startsWith(`${machine.address}:`)));
  });
  afterAll(() => site?.close());

  test('names a missing backup and a slow election in a dry run, if Consul is too old to hand over', async () => {
    const { Config } = await leader.api.json<{ Config: { Version: string } }>('/v1/agent/self');
    const isOld = /^1\.(\d|1[0-4])\./.test(Config.Version);
    await leader.api.json('/v1/session/create', { Name: 'Vault Lock', TTL: '1m' });
    const { code, stderr } = await leader.swap(
      '-take-ports',
      '-dry-run',
      withToken(''),
      '-hcl=performance { raft_multiplier = 5 }',
    );
    expect([code, stderr.includes('consul snapshot save')]).toEqual([isOld ? 3 : 0, isOld]);
    expect(/^Loss: .*A swapped server calls it sooner, so swap/m.test(stderr)).toBe(isOld);
    expect(await leader.swap('-take-ports', '-dry-run')).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('calls it sooner'),
    });
    expect(snapshots()).toEqual([]);
  });

  test('is refused if no token may take a snapshot, and leaves no move behind', async () => {
    expect(await leader.swap('-take-ports', withToken(randomUUID()))).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/no recent snapshot \(Consul responds 403.*consul snapshot save/),
    });
    expect(snapshots()).toEqual([]);
    expect((await leader.swap('-undo')).stdout).toContain('there is nothing to undo');
  });

  test('goes on after the backup that it asks for', async () => {
    expect((await leader.api.get('/v1/snapshot')).status).toBe(200);
    expect(await leader.swap('-take-ports', withToken(''))).toMatchObject({
      stdout: expect.stringContaining('kill -KILL'),
      stderr: expect.stringContaining('could take no snapshot'),
    });
  });

  test("takes a snapshot with the management token in Consul's files, and no client is refused after the restart", async () => {
    await leader.move('-take-ports');
    expect(snapshots()).toHaveLength(2);
    await site.expectUnharmed();
    const errors = site.servers.flatMap(({ clients }) => clients.errors);
    expect(errors.filter((each) => !each.startsWith('500'))).toEqual([]);
  });
});
