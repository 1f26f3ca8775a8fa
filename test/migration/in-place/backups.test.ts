import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { consulBinary, describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { InPlaceSite } from './site.ts';

jest.setTimeout(300_000);

// These tests share their processes, and each goes on from the one before.
describeRealConsul("Consul's backups during the cutover of a migration in place", () => {
  let site: InPlaceSite;
  let late: string;
  const api = () => site.servers[0].api;
  const holderOf = async (key: string): Promise<string | undefined> =>
    (await api().json<{ Session?: string }[]>(`/v1/kv/${key}?consistent`))[0]?.Session;

  function snapshot(
    verb: 'save' | 'restore',
    name: string,
    ...flags: readonly string[]
  ): Promise<CommandResult> {
    const words = ['snapshot', verb, ...flags, join(site.out, name)];
    return runCommand(consulBinary(), words, { env: site.env() });
  }

  async function lock(key: string): Promise<string> {
    const { ID } = await api().json<{ ID: string }>('/v1/session/create', { LockDelay: '1ms' });
    expect((await api().put(`/v1/kv/${key}?acquire=${ID}`, 'me')).text.trim()).toBe('true');
    return ID;
  }

  beforeAll(async () => {
    site = await InPlaceSite.start();
    await site.run(['migrate', 'init', `-out=${site.out}`]);
    appendFileSync(join(site.out, 'grapevine-agent.hcl'), 'limits { kv_max_value_size = 10000000 }\n');
    await Promise.all(site.servers.map((server) => server.startGateway()));
    for (const server of site.servers) await server.move('-take-ports');
    late = await lock('locks/changing');
    await site.migrate('cutover');
  }, 600_000);
  afterAll(() => site?.close());

  test('a backup fails while reverse replication is stuck, unless it is -stale', async () => {
    const policies = await api().json<{ ID: string; Name: string }[]>('/v1/acl/policies');
    const path = `/v1/acl/policy/${must(policies.find(({ Name }) => Name.startsWith('grapevine'))).ID}`;
    const { Name, Rules } = await api().json<{ Name: string; Rules: string }>(path);
    await api().json(path, { Name, Rules: `${Rules}\nkey_prefix "stuck/" { policy = "read" }` });
    await eventually(async () => {
      await api().put(`/v1/kv/stuck/${Date.now()}`, 'x');
      return (await site.command(['status'])).stdout.includes('not fully replicated to Consul');
    });
    for (let n = 0; n < 20; n += 1) await api().put(`/v1/kv/stuck/keys/${n}`, 'x');
    expect(await snapshot('save', 'incomplete')).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/behind.*grapevine snapshot save.*-stale/),
    });
    expect(await site.servers[0].machine.client('').get('/v1/snapshot')).toMatchObject({
      status: 500,
      text: expect.stringContaining('may lack acknowledged writes. "grapevine status"'),
    });
    expect(await snapshot('save', 'stale', '-stale')).toMatchObject({ code: 0, stderr: '' });
    await api().json(path, { Name, Rules });
  });

  test('a key that Consul refuses is named in `status`, and fails no backup', async () => {
    // Only a transaction can name this key, and a swapped Consul takes none above 8 MiB.
    const write = (value: string): Promise<unknown> =>
      api().json('/v1/txn', [{ KV: { Verb: 'set', Key: 'a//large', Value: btoa(value) } }]);
    await write('x'.repeat(6_600_000));
    await eventually(async () => (await site.command(['status'])).stdout.includes('"a//large" as too large'));
    expect(await snapshot('save', 'without-large')).toMatchObject({ code: 0, stderr: '' });
    await write('small');
  });

  test('a backup waits for reverse replication at any server', async () => {
    for (const server of site.servers) expect((await server.api.get('/v1/snapshot')).status).toBe(200);
    await api().put('/v1/kv/stuck/keys/last', 'x');
    expect(await snapshot('save', 'backup')).toMatchObject({ code: 0, stderr: '' });
  });

  test('after a rollback and its restore, each lock is freed, whether or not the backup has its last holder', async () => {
    await site.migrate('shadow');
    // The backup has the first of these sessions, and lacks the second.
    await api().put(`/v1/kv/locks/changing?release=${late}`, 'me');
    await lock('locks/changing');
    await api().ask('DELETE', '/v1/kv/stuck/?recurse');
    expect(await snapshot('restore', 'backup')).toMatchObject({ code: 0, stderr: '' });
    expect(await api().json('/v1/kv/stuck/keys/?keys&consistent')).toHaveLength(21);
    await eventually(async () =>
      (await site.command(['status'])).stdout.includes('"grapevine keeper" holds'),
    );
    const keys = await api().json<string[]>('/v1/kv/locks/?keys&consistent');
    expect(keys.length).toBeGreaterThan(3);
    for (const key of keys) await eventually(async () => (await holderOf(key)) === undefined, 120_000);
    expect((await api().get('/v1/kv/locks/changing?raw')).text).toBe('me');
    expect(await api().json('/v1/session/list')).toContainEqual(
      expect.objectContaining({ Name: 'grapevine keeper' }),
    );
    await eventually(async () => !(await site.command(['status'])).stdout.includes('keeper'));
  });
});
