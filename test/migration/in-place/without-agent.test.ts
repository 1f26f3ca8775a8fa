import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { consulIsAtLeast, describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { InPlaceSite } from './site.ts';

jest.setTimeout(300_000);

const autopilot = '/v1/operator/autopilot/configuration';
const coordinate = { Vec: [0.01, 0, 0, 0, 0, 0, 0, 0], Error: 0.1, Adjustment: 0, Height: 0.00001 };

// Sync jobs, monitors and infrastructure code. These tests share their processes, and each goes on from the one before.
describeRealConsul('clients without an agent notice no migration in place', () => {
  let site: InPlaceSite;
  const api = (at: 0 | 1 | 2 = 0) => site.servers[at].api;
  const register = (Node: string, more: object = {}, at: 0 | 1 | 2 = 0): Promise<unknown> =>
    api(at).json('/v1/catalog/register', { Node, Address: '192.0.2.1', ...more });
  const place = async (): Promise<number> =>
    (await api().put('/v1/coordinate/update', JSON.stringify({ Node: 'sync', Coord: coordinate }))).status;
  async function idsOf(path: string, field: string): Promise<readonly unknown[]> {
    return (await api(2).json<Record<string, unknown>[]>(path)).map((each) => each[field]);
  }

  beforeAll(async () => {
    site = await InPlaceSite.start();
    for (const ID of ['a', 'b']) await register('sync', { Service: { ID, Service: 'synced' } });
    await place();
    await api().json(autopilot, {
      ...(await api().json<object>(autopilot)),
      CleanupDeadServers: false,
      MaxTrailingLogs: 300,
    });
    const query = { Name: 'guarded', Token: site.fleet.tokens.root, Service: { Service: 'synced' } };
    await api().ask('POST', '/v1/query', JSON.stringify(query));
    await eventually(async () => (await api().get('/v1/coordinate/node/sync')).status === 200);
  });
  afterAll(() => site?.close());

  test("`init` and `plan` name the state that is not copied, and init's token copies a query that holds a token", async () => {
    const said = await site.run(['migrate', 'init', `-out=${site.out}`]);
    expect(said).toMatch(/It has acl:write/);
    await Promise.all(site.servers.map((server) => server.startGateway()));
    for (const server of site.servers) await server.move('-take-ports');
    const [init, plan] = [said, (await site.command(['migrate', 'plan'])).stdout].map((text) =>
      text.replaceAll(/\s+/g, ' '),
    );
    expect(init).toContain('autopilot { cleanup_dead_servers = false, max_trailing_logs = 300 }');
    expect(plan).toContain('autopilot { max_trailing_logs = 300 }');
    for (const text of [init, plan])
      expect(text).toContain('the coordinates of 1 external node are not copied');
  });

  test("`status` says that autopilot's cleanup is off, until it is on again", async () => {
    const reminds = async (): Promise<boolean> =>
      (await site.command(['status'])).stdout.includes('-cleanup-dead-servers=true');
    await eventually(reminds);
    await api().json(autopilot, { ...(await api().json<object>(autopilot)), CleanupDeadServers: true });
    await eventually(async () => !(await reminds()));
    expect(await site.run(['migrate', 'status'])).not.toContain('autopilot');
  });

  test.each(['shadow', 'local-reads'])(
    "in %s no list has the gateways' keys, unless it asks for them, and a coordinate can be written",
    async (phase) => {
      await site.migrate(phase);
      const txn = JSON.stringify([{ KV: { Verb: 'get-tree', Key: '_' } }]);
      const lists = ['?recurse', '?keys', '?keys&separator=/', '?recurse&pretty'].map((query) =>
        api().get(`/v1/kv/${query}&consistent`),
      );
      for (const { status, text } of await Promise.all([...lists, api().put('/v1/txn?consistent', txn)])) {
        expect([status, text.includes('_gw/')]).toEqual([200, false]);
        expect(JSON.parse(text)).toBeTruthy();
      }
      expect((await api().get('/v1/kv/_g?recurse&consistent')).status).toBe(404);
      expect((await api().get('/v1/kv/_gw/?keys&consistent')).text).toContain('_gw/term/');
      expect(await place()).toBe(200);
    },
  );

  test("in local-reads each kind of write to the catalog is read back at once, and leaves the node's other entries", async () => {
    const [services, checks] = [
      (): Promise<unknown> => idsOf('/v1/catalog/service/synced', 'ServiceID'),
      (): Promise<unknown> => idsOf('/v1/health/node/sync', 'CheckID'),
    ];
    for (const id of ['c.1+x', 'c "2" ü']) {
      const Check = { CheckID: `of ${id}`, Name: 'up', ServiceID: id, Status: 'passing' };
      await register('sync', { Service: { ID: id, Service: 'synced' }, Check });
      expect([await services(), await checks()]).toEqual([['a', 'b', id], [`of ${id}`]]);
      await api().json('/v1/catalog/deregister', { Node: 'sync', CheckID: Check.CheckID });
      expect([await services(), await checks()]).toEqual([['a', 'b', id], []]);
      await api().json('/v1/txn', [{ Check: { Verb: 'set', Check: { ...Check, Node: 'sync' } } }]);
      expect(await checks()).toEqual([`of ${id}`]);
      await api().json('/v1/catalog/deregister', { Node: 'sync', ServiceID: id });
      expect([await services(), await checks()]).toEqual([['a', 'b'], []]);
    }
  });

  test('in cutover, a check of the type session follows its session', async () => {
    await site.migrate('cutover');
    const Definition = { SessionName: 'monitor' };
    await register('monitor', { Check: { Name: 'alive', Status: 'critical', Type: 'session', Definition } });
    const session = { Node: 'monitor', Name: 'monitor', TTL: '300s', NodeChecks: [] };
    const { ID } = await api().json<{ ID: string }>('/v1/session/create', session);
    expect((await api().put(`/v1/kv/monitor/leader?acquire=${ID}`)).text.trim()).toBe('true');
    const has = async (status: string): Promise<boolean> =>
      (await idsOf('/v1/health/node/monitor', 'Status')).join() === status;
    await eventually(() => has('passing'), 30_000);
    await api().put(`/v1/session/destroy/${ID}`);
    await eventually(() => has('critical'), 30_000);
  });

  test("a lock of a node that was registered a moment before survives a rollback, and Consul's refusal stands", async () => {
    const sessions: string[] = [];
    for (const at of [0, 1, 2] as const) {
      await register(`new-${at}`, {}, at);
      const session = { Node: `new-${at}`, TTL: '600s', NodeChecks: [] };
      const { ID } = await api(at).json<{ ID: string }>('/v1/session/create', session);
      expect((await api(at).put(`/v1/kv/new/${at}?acquire=${ID}`)).text.trim()).toBe('true');
      sessions.push(ID);
    }
    expect(await api().put('/v1/session/create', '{"Node":"nowhere"}')).toMatchObject({
      status: 500,
      text: expect.stringContaining('Missing node'),
    });
    await site.migrate('local-reads');
    expect(await idsOf('/v1/kv/new/?recurse&consistent', 'Session')).toEqual(sessions);
  });

  test("after `finish`, autopilot's endpoint shows the files, and takes only a write that changes nothing", async () => {
    await site.migrate('cutover');
    await site.run(['migrate', 'finish', '-yes']);
    const shown = await api().json<object>(autopilot);
    expect(shown).toMatchObject({ ServerStabilizationTime: '1s', CleanupDeadServers: true });
    expect(await api().json(autopilot, { ...shown, ServerStabilizationTime: '1000ms' })).toBe(true);
    expect(await api().put(autopilot, JSON.stringify({ ...shown, MinQuorum: 3 }))).toMatchObject({
      status: 501,
      text: expect.stringContaining('autopilot { min_quorum = 3 }'),
    });
    expect(await api().json('/v1/query/guarded/execute')).toMatchObject({ Nodes: [{}, {}] });
  });

  test('a policy is found by a name that was escaped twice', async () => {
    const name = consulIsAtLeast('1.17') ? 'builtin%252Fglobal-read-only' : 'global%252Dmanagement';
    expect((await api().get(`/v1/acl/policy/name/${name}`)).status).toBe(200);
  });
});
