import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { reportGateNames } from '../../support/report-gates.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { type FleetGateway, FleetProcess } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { shortQueries } from '../../support/patience.ts';

const root = '11111111-aaaa-bbbb-cccc-222222222222';
/** A test has no day of traffic to show. The gates that a run can satisfy by itself stay. */
const short = [
  ...reportGateNames
    .filter((name) => name !== 'sweep' && name !== 'rehearsed')
    .map((name) => `-skip=report-${name}`),
  '-reason=a test is short',
  '-hold=10s',
];

interface Session {
  readonly Node: string;
  readonly TTL: string;
  readonly NodeChecks: readonly string[];
}

describeRealConsul('migrate run, and the sessions of a token that is scoped to its host', () => {
  let consul: RealConsul;
  let fleet: FleetProcess;
  let g2: FleetGateway;
  let scoped = '';

  const ask = async (
    url: string,
    method: string,
    path: string,
    body?: object,
    token = root,
  ): Promise<{ status: number; text: string }> => {
    const headers = { 'x-consul-token': token };
    const answer = await fetch(`${url}/v1/${path}`, {
      method,
      headers,
      ...(body && { body: JSON.stringify(body) }),
    });
    return { status: answer.status, text: await answer.text() };
  };
  const json = async <T>(...asked: Parameters<typeof ask>): Promise<T> => {
    const { status, text } = await ask(...asked);
    if (status !== 200) throw new Error(`${asked[2]}: ${status} ${text}`);
    return JSON.parse(text) as T;
  };
  const tokenFor = async (Name: string, Rules: string): Promise<string> => {
    await json(consul.url, 'PUT', 'acl/policy', { Name, Rules });
    return (await json<{ SecretID: string }>(consul.url, 'PUT', 'acl/token', { Policies: [{ Name }] }))
      .SecretID;
  };
  const create = async (body: object, token = scoped): Promise<string> =>
    (await json<{ ID: string }>(g2.agent.url, 'PUT', 'session/create', body, token)).ID;
  const session = async (url: string, id: string, token = root): Promise<Session | undefined> =>
    (await json<Session[]>(url, 'GET', `session/info/${id}`, undefined, token))[0];
  const run = (...args: readonly string[]): Promise<CommandResult> => {
    const [program, ...first] = gatewayCommand();
    const env = { CONSUL_HTTP_ADDR: g2.agent.url, CONSUL_HTTP_TOKEN: root };
    return runCommand(program, [...first, 'migrate', 'run', ...args], { env });
  };

  beforeAll(async () => {
    const acl = {
      enabled: true,
      default_policy: 'deny',
      tokens: { master: root, agent: root, default: root },
    };
    consul = await startRealConsul({ config: { acl, ...shortQueries } });
    await ask(consul.url, 'PUT', 'agent/token/default', { Token: '' });
    await json(consul.url, 'PUT', 'kv/app/key', {});
    scoped = await tokenFor('g2', 'session "g2" { policy = "write" } key_prefix "app/" { policy = "write" }');
    fleet = await FleetProcess.start({
      regions: ['eu', 'eu'],
      config: {
        acl: { tokens: { default: root } },
        migration: { source: consul.url, token: root, limits: { lag: '30s' } },
      },
    });
    g2 = fleet.gateway('g2');
    expect(
      (
        await ask(g2.agent.url, 'PUT', 'agent/check/register', {
          Name: 'alive',
          TTL: '1h',
          Status: 'passing',
        })
      ).status,
    ).toBe(200);
  });
  afterAll(async () => {
    await fleet.close();
    await consul.stop();
  });

  test.each([
    ['no node', {}, ['grapevine-health']],
    ["the gateway's node", { Node: 'g2', Checks: [] }, []],
    ['a check of the gateway', { NodeChecks: ['alive', 'serfHealth'] }, ['grapevine-health', 'alive']],
  ])(
    "a session that names %s is made on the gateway's node, and its token can use it",
    async (_, body, checks) => {
      const id = await create({ ...body, TTL: '60s' });
      const made = await session(consul.url, id);
      expect([made?.Node, (made?.NodeChecks ?? []).toSorted()]).toEqual(['grapevine-g2', checks.toSorted()]);
      expect(await session(g2.agent.url, id, scoped)).toEqual(made);
      expect((await ask(g2.agent.url, 'GET', 'session/node/g2', undefined, scoped)).text).toContain(id);
      expect((await ask(g2.agent.url, 'PUT', `session/renew/${id}`, undefined, scoped)).status).toBe(200);
      await json(g2.agent.url, 'PUT', `session/destroy/${id}`, undefined, scoped);
      expect(await session(consul.url, id)).toBeUndefined();
    },
  );

  test("the migration token is not lent to a token without the permission on the gateway's node", async () => {
    const other = await tokenFor('g1', 'session "g1" { policy = "write" }');
    const id = await create({});
    for (const [path, body] of [
      ['session/create', {}],
      [`session/renew/${id}`],
      [`session/destroy/${id}`],
    ] as const)
      expect([path, (await ask(g2.agent.url, 'PUT', path, body, other)).status]).toEqual([path, 403]);
    expect(await session(g2.agent.url, id, other)).toBeUndefined();
    expect((await ask(g2.agent.url, 'GET', 'session/node/g2', undefined, other)).text).not.toContain(id);
  });

  test('a run warns of a prefix without keys, and stops before a cutover that nobody confirms', async () => {
    expect(await run('ap/', '-to=dual')).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('0 keys below "ap/"'),
    });
    const { code, stdout, stderr } = await run('-to=cutover', ...short);
    expect([code, stderr]).toEqual([1, expect.stringContaining('Stopped before cutover')]);
    expect(stdout).toContain('the catalog: shadow -> local-reads');
    expect(stdout).toContain('Rehearsing');
    expect(stdout).not.toContain('-> cutover');
  });

  test('a session keeps its lock, TTL and checks through a rollback, and through final after Consul has died', async () => {
    expect(await run('-to=cutover', '-yes', ...short)).toMatchObject({ code: 0 });
    const id = await create({ TTL: '600s', NodeChecks: ['alive'], LockDelay: '0s' });
    expect(await json(g2.agent.url, 'PUT', `kv/app/leader?acquire=${id}`, {}, scoped)).toBe(true);
    const holder = async (url: string): Promise<string | undefined> =>
      (await json<{ Session?: string }[]>(url, 'GET', 'kv/app/leader'))[0]?.Session;
    await fleet.until(
      'the lock is at both gateways',
      async () => (await holder(fleet.gateway('g1').agent.url)) === id,
    );
    expect(await run('-to=local-reads', '-hold=10s')).toMatchObject({ code: 0 });
    expect(await holder(consul.url)).toBe(id);
    expect(await run('-to=cutover', '-yes', ...short)).toMatchObject({ code: 0 });

    await consul.stop();
    expect(await session(g2.agent.url, await create({}, root))).toMatchObject({ Node: 'g2' });
    expect(await run('-to=final', '-yes')).toMatchObject({ code: 0 });
    await fleet.until('the session has moved', async () => (await session(g2.agent.url, id))?.TTL === '600s');
    expect(await session(g2.agent.url, id)).toMatchObject({
      Node: 'g2',
      NodeChecks: expect.arrayContaining(['alive']),
    });
    expect(await holder(g2.agent.url)).toBe(id);
    await ask(g2.agent.url, 'PUT', 'agent/check/fail/alive');
    await fleet.until(
      'the failed check frees the lock',
      async () => (await holder(g2.agent.url)) === undefined,
    );
  });
});
