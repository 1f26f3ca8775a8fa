import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { readSettings } from '../../support/micronaut-reads.ts';
import { patientConsulConfig } from '../../support/patience.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { InPlaceSite } from './site.ts';

jest.setTimeout(300_000);

const serverConfig = {
  connect: { enabled: true },
  config_entries: { bootstrap: [{ kind: 'proxy-defaults', name: 'global', config: { protocol: 'http' } }] },
  http_config: {
    block_endpoints: ['/v1/coordinate'],
    response_headers: { 'Access-Control-Allow-Origin': '*' },
  },
};
const hostConfig = { limits: { kv_max_value_size: 2_000_000 } };
const largeValue = 'x'.repeat(700_000);
const leafPath = '/v1/agent/connect/ca/leaf/traefik';

// These tests share their processes, and each goes on from the one before.
describeRealConsul('a site in place whose clients act as Micronaut, Celery and Traefik do', () => {
  let site: InPlaceSite;
  let host: Machine;
  const swap = ['swap', '-config-dir=.', '-keep-node'];
  const settings = (query = '') => readSettings(host.url, 'config/', query, site.fleet.tokens.root);

  /** Changes the setting, and follows it from the last index as Micronaut does. */
  async function expectSettingsFollow(value: string): Promise<void> {
    let { index } = await settings();
    await site.servers[1].api.putKey('config/shop/greeting', value);
    await eventually(async () => {
      const now = await settings(`&index=${index}`);
      ({ index } = now);
      expect(index).toBeLessThan(2 ** 31);
      return now.values.includes(value);
    });
  }

  async function expectOwnLimits(): Promise<void> {
    const [{ api }] = site.servers;
    expect((await host.api.put('/v1/kv/app/state', largeValue)).status).toBe(200);
    expect((await api.put('/v1/kv/app/state', largeValue)).status).toBe(413);
    const txn = JSON.stringify([{ KV: { Verb: 'set', Key: 'app/state', Value: btoa(largeValue) } }]);
    expect([(await host.api.put('/v1/txn', txn)).status, (await api.put('/v1/txn', txn)).status]).toEqual([
      200, 413,
    ]);
  }

  beforeAll(async () => {
    site = await InPlaceSite.start({
      serverConfig,
      hosts: ['eu'],
      hostConfig: { ...patientConsulConfig, ...hostConfig },
    });
    host = must(site.fleet.hosts[0]);
    await host.api.putKey('config/shop/greeting', 'hello');
    await host.api.putKey('config/other/greeting', 'hi');
    await expectOwnLimits();
  });
  afterAll(() => site?.close());

  test('`migrate init` names the unused config entry and the indexes of 32 bits, and goes on', async () => {
    const said = await site.run(['migrate', 'init', `-out=${site.out}`]);
    expect(said).toMatch(/config entries are left behind \("proxy-defaults\/global"\)/);
    expect(said).toContain('grapevine.small_index_prefixes');
    appendFileSync(
      join(site.out, 'grapevine-agent.hcl'),
      'grapevine { small_index_prefixes = ["config/"] }\n',
    );
    expect(await site.run(['migrate', 'init', `-out=${site.out}`])).not.toContain('small_index_prefixes');
    await Promise.all(site.servers.map((server) => server.startGateway()));
    for (const server of site.servers) await server.move('-take-ports');
  });

  test("a host's swap names the endpoints that the servers block, and keeps the host's other settings", async () => {
    const [program, ...first] = gatewayCommand();
    const { code, stderr } = await runCommand(program, [...first, ...swap], { cwd: host.directory });
    expect({ code, losses: stderr.match(/^Loss: .*/gm) }).toEqual({
      code: 3,
      losses: [expect.stringContaining('block_endpoints refuses "/v1/coordinate"')],
    });
    const isLight = (): Promise<boolean> =>
      host.api.get('/v1/grapevine/ready').then(
        ({ status }) => status === 200,
        () => false,
      );
    await host.start([...gatewayCommand(), ...swap, '-force'], isLight);
    await expectOwnLimits();
    const originsAt = async ({ api }: Pick<Machine, 'api'>): Promise<string | undefined> =>
      (await api.get('/v1/kv/config/shop/greeting')).headers['access-control-allow-origin'];
    expect([await originsAt(site.servers[0]), await originsAt(host)]).toEqual(['*', undefined]);
  });

  test("a server's proxy still gets its certificate, and the plan names every host that asks for one", async () => {
    expect((await site.servers[0].api.get(leafPath)).text).toContain('BEGIN CERTIFICATE');
    expect(await host.api.get(leafPath)).toMatchObject({
      status: 500,
      text: expect.stringContaining('Connect must be enabled'),
    });
    const plan = await site.run(['migrate', 'plan']);
    expect(plan).toMatch(/GET \/v1\/agent\/connect\/ca\/leaf\/: 2, from consul-eu-1, web-1$/m);
    expect(plan).toContain('proxy-defaults/global');
    expect(plan).not.toContain('small_index_prefixes');
  });

  test('settings are followed in a list that has keys of both sides', async () => {
    await expectSettingsFollow('forwarded');
    await site.migrate('shadow');
    await expectSettingsFollow('compared');
    await site.migrate('local-reads', 'config/shop/');
    await expectSettingsFollow('merged');
    expect((await settings()).values).toEqual(['hi', 'merged']);
    await site.migrate('local-reads');
    await expectSettingsFollow('local');
    await expectOwnLimits();
  });

  test('results that end with their sessions are deleted without a question', async () => {
    const sessions: string[] = [];
    for (let n = 0; n < 80; n++) {
      const { ID } = await host.api.json<{ ID: string }>('/v1/session/create', { Behavior: 'delete' });
      await host.api.putKey(`results/${n}?acquire=${ID}`, 'done');
      sessions.push(ID);
    }
    const ended = await Promise.all(sessions.map((id) => host.api.put(`/v1/session/destroy/${id}`)));
    expect(ended.map(({ text }) => text.trim())).toEqual(sessions.map(() => 'true'));
    for (const { api } of site.servers)
      await api.untilAnswer('/v1/kv/results/?keys&stale', ({ status }) => status === 404);
    expect(await site.run(['migrate', 'status'])).not.toContain('ASKS');
  });

  test('the calls for certificates stop the cutover, and the config entry does not', async () => {
    const { stdout } = await site.command(['migrate', 'phase', '-kind=catalog', '', 'cutover', '-dry-run']);
    expect(stdout).toMatch(
      /report-unsupported-calls: clients made \d+ calls of endpoints that only Consul has/,
    );
    await site.migrate('cutover');
    await expectSettingsFollow('owned');
    await site.migrate('shadow');
    await expectSettingsFollow('rolled back');
    await site.expectUnharmed();
  });
});
