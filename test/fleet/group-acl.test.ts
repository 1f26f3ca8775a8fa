import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { type CommandResult, runCommand } from '../support/agent-process.ts';
import { FleetProcess, type FleetGateway } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { until } from '../support/until.ts';
import { expectRecovered } from './recovered.ts';

const master = '11111111-aaaa-4bbb-8ccc-222222222222';

interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
}

const untilManaged = (server: FleetGateway): Promise<void> =>
  until(async () => (await server.get(`/v1/acl/token/self?token=${master}`)).status === 200);

describe('three new servers with ACLs', () => {
  let cluster: FleetProcess;

  beforeAll(async () => {
    const acl = { enabled: true, default_policy: 'deny', tokens: { initial_management: master } };
    cluster = await FleetProcess.start({
      isGroup: true,
      namePrefix: 's',
      regions: ['dc1', 'dc1', 'dc1'],
      config: { acl },
    });
  }, 180_000);
  afterAll(() => cluster?.close(), 60_000);

  const cli = (server: FleetGateway, token: string, ...args: readonly string[]): Promise<CommandResult> => {
    const [command, ...before] = gatewayCommand();
    return runCommand(command, [...before, ...args, `-http-addr=${server.agent.url}`, `-token=${token}`]);
  };

  test('have a leader that takes the management token as soon as any of them has', async () => {
    const write = async (server: FleetGateway): Promise<string> =>
      (await server.put(`/v1/kv/${server.name}?token=${master}`)).text;
    const writing = cluster.gateways.map((server) => until(async () => (await write(server)) === 'true'));
    await Promise.any(writing);
    expect(await write(await cluster.leader())).toBe('true');
    await Promise.all(writing);
  });

  test('let operator:read list their group, but not create or dissolve one', async () => {
    const server = must(cluster.gateways[0]);
    await untilManaged(server);
    const reader = await server.json<Token>(`/v1/acl/token?token=${master}`, {
      Policies: [{ Name: 'builtin/global-read-only' }],
    });
    expect((await server.get('/v1/grapevine/groups')).status).toBe(403);
    let listed = '';
    // During an election it lists no leader.
    await until(async () => {
      const { code, stdout } = await cli(server, reader.SecretID, 'group', 'list');
      expect(code).toBe(0);
      listed = stdout;
      return !/dc1 +dc1 +- /.test(listed);
    });
    expect(listed).toMatch(/dc1 +dc1 +s\d +s\d, s\d, s\d/);
    for (const verb of ['create', 'dissolve'])
      expect((await server.put(`/v1/grapevine/groups/${verb}?token=${reader.SecretID}`, '{}')).status).toBe(
        403,
      );
  });

  test("keep secrets, sessions, locks and prepared queries when the leader's disk is lost, and the session when their group is dissolved", async () => {
    const leader = await cluster.leader();
    await Promise.all(cluster.gateways.map(untilManaged));
    const request = { TTL: '600s', NodeChecks: [] };
    const session = (await leader.json<{ ID: string }>(`/v1/session/create?token=${master}`, request)).ID;
    expect((await leader.put(`/v1/kv/lock?acquire=${session}&token=${master}`)).text).toBe('true');
    const query = JSON.stringify({ Name: 'web', Session: session, Service: { Service: 'web' } });
    expect((await leader.ask('POST', `/v1/query?token=${master}`, query)).status).toBe(200);
    const token = await leader.json<Token>(`/v1/acl/token?token=${master}`, {});
    await leader.kill();
    await leader.loseData();
    const survivors = cluster.gateways.filter((each) => each !== leader);
    for (const server of survivors) {
      expect((await server.put(`/v1/session/renew/${session}?token=${master}`)).status).toBe(200);
      expect((await server.key('lock', `consistent&token=${master}`))?.session).toBe(session);
      expect((await server.get(`/v1/query/web/execute?token=${master}`)).status).toBe(200);
      const path = `/v1/acl/token/${token.AccessorID}?token=${master}`;
      await until(async () => (await server.get(path)).text.includes(token.SecretID));
    }

    const [heir, other] = survivors;
    const dissolved = await cli(must(other), master, 'group', 'dissolve', 'dc1', must(heir).name);
    expect([dissolved.code, dissolved.stderr]).toEqual([0, '']);
    expect((await must(other).put(`/v1/session/renew/${session}?token=${master}`)).status).toBe(200);
    expect((await cli(must(other), master, 'status')).stdout).toContain('no standby for (root)');
    await leader.restart();
    await expectRecovered(cluster, must(other), master);
  });
});

test('a new server serves while the root region is away, and refuses a revoked token', async () => {
  const acl = {
    enabled: true,
    default_policy: 'deny',
    tokens: { initial_management: master, default: master },
  };
  const config = { acl };
  const fleet = await FleetProcess.start({ detectsFailures: true, regions: ['us', 'eu'], config });
  try {
    const near = fleet.gateway('g1');
    await near.json('/v1/grapevine/zones/delegate', { Prefix: '', Gateway: 'g2' });
    const token = await near.json<{ AccessorID: string; SecretID: string }>('/v1/acl/token', {});
    expect((await near.ask('DELETE', `/v1/acl/token/${token.AccessorID}`)).status).toBe(200);
    await fleet.gateway('g2').kill();
    const added = await fleet.add({
      name: 'g3',
      region: 'us',
      config: { acl, grapevine: { region: 'us', regional: true } },
    });
    await fleet.until('g3 serves', async () => (await added.get('/v1/kv/none')).status === 404);
    expect((await added.get(`/v1/kv/none?token=${token.SecretID}`)).text).toContain('ACL not found');
    expect((await added.get(`/v1/acl/token/self?token=${token.SecretID}`)).status).toBe(403);
    expect((await added.ask('POST', `/v1/acl/logout?token=${token.SecretID}`)).status).toBe(403);
  } finally {
    await fleet.close();
  }
}, 180_000);
