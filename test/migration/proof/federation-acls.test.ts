import { setTimeout } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { readLists, type Reading } from '../../../migration/once/acl-lists.ts';
import { directChanges } from '../../../migration/once/acl-switch.ts';
import { systemClock } from '../../../src/io/host/clock.ts';
import { must } from '../../../src/kernel/assert.ts';
import { reportGateNames } from '../../support/report-gates.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess, newKey, type FleetGateway } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { connect } from '../support.ts';

const root = '11111111-aaaa-bbbb-cccc-222222222222';
const short = [
  ...reportGateNames.map((name) => `-skip=report-${name}`),
  '-reason=a test is short',
  '-hold=10s',
];

interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
}

/** A token whose role has a policy that allows `app/`. */
interface Spare {
  readonly Name: string;
  readonly token: Token;
  readonly role: string;
  readonly policy: string;
}

interface Datacenter {
  readonly consul: RealConsul;
  readonly direct: FleetClient;
  readonly fleet: FleetProcess;
  readonly gateway: FleetGateway;
}

describeRealConsul('the migration of a federation whose secondary replicates the ACLs', () => {
  const ends: (() => unknown)[] = [];
  const spares: Spare[] = [];
  let one: Datacenter;
  let two: Datacenter;
  let tokens: Readonly<Record<'global' | 'revoked' | 'local' | 'onlyInOne', Token>>;

  const migrate = ({ gateway }: Datacenter, ...args: readonly string[]): Promise<CommandResult> => {
    const [program, ...first] = gatewayCommand();
    const env = { CONSUL_HTTP_ADDR: gateway.agent.url, CONSUL_HTTP_TOKEN: root };
    return runCommand(program, [...first, 'migrate', ...args], { env });
  };

  /** The status of each token's write in the secondary, and through it in the primary. */
  const verdicts = async (client: FleetClient): Promise<Record<string, number>> => {
    const statuses: Record<string, number> = {};
    for (const name of ['global', 'local', 'onlyInOne'] as const) {
      for (const dc of ['dc1', 'dc2']) {
        const { status } = await client.put(`/v1/kv/app/verdict?dc=${dc}&token=${tokens[name].SecretID}`);
        statuses[`${name} in ${dc}`] = status;
      }
    }
    return statuses;
  };

  beforeAll(async () => {
    const acl = { enabled: true, default_policy: 'deny' };
    const encrypt = newKey();
    const start = async (datacenter: string, primary?: Datacenter): Promise<Datacenter> => {
      const own = { agent: root, default: root, ...(primary ? { replication: root } : { master: root }) };
      const consul = await startRealConsul({
        config: {
          datacenter,
          primary_datacenter: 'dc1',
          acl: { ...acl, enable_token_replication: true, tokens: own },
          // A gateway that is busy with a flush must not count as failed in the other datacenter.
          gossip_wan: { probe_interval: '5s', probe_timeout: '3s' },
          retry_join_wan: primary ? [`127.0.0.1:${primary.consul.ports.serfWan}`] : [],
        },
      });
      const direct = new FleetClient(consul.url);
      ends.push(
        () => direct.close(),
        () => consul.stop(),
      );
      const fleet = await FleetProcess.start({
        regions: ['eu'],
        datacenter,
        namePrefix: `${datacenter}-g`,
        encrypt,
        config: {
          primary_datacenter: 'dc1',
          acl: { ...acl, tokens: { default: root } },
          migration: { source: consul.url, token: root, limits: { lag: '30s' } },
          retry_join_wan: primary ? [primary.fleet.endpoint('dc1-g1', 'wan')] : [],
        },
      });
      ends.push(() => fleet.close());
      return { consul, direct, fleet, gateway: fleet.gateway(`${datacenter}-g1`) };
    };
    one = await start('dc1');
    two = await start('dc2', one);
    const Rules = 'key_prefix "app/" { policy = "write" }';
    await one.direct.json('/v1/acl/policy', { Name: 'app', Rules });
    await one.direct.json('/v1/acl/policy', { Name: 'app-in-one', Rules, Datacenters: ['dc1'] });
    for (let at = 0; at < 7; at++) {
      const Name = `spare-${at}`;
      const policy = (await one.direct.json<{ ID: string }>('/v1/acl/policy', { Name, Rules })).ID;
      const role = (await one.direct.json<{ ID: string }>('/v1/acl/role', { Name, Policies: [{ Name }] })).ID;
      spares.push({
        Name,
        policy,
        role,
        token: await one.direct.json<Token>('/v1/acl/token', { Roles: [{ Name }] }),
      });
    }
    const make = (at: Datacenter, Name: string, Local = false) =>
      at.direct.json<Token>('/v1/acl/token', { Policies: [{ Name }], Local });
    const [global, revoked, onlyInOne] = [
      await make(one, 'app'),
      await make(one, 'app'),
      await make(one, 'app-in-one'),
    ];
    await two.fleet.until(
      'Consul has replicated the tokens',
      async () =>
        (await two.direct.get('/v1/acl/tokens')).text.includes(onlyInOne.AccessorID) &&
        (await two.direct.get('/v1/acl/policies')).text.includes('app-in-one'),
    );
    tokens = { global, revoked, onlyInOne, local: await make(two, 'app', true) };
  }, 240_000);
  afterAll(async () => {
    for (const end of ends.toReversed()) await end();
  }, 120_000);

  /** Each way to lose a permission reaches the secondary, which still asks its Consul. */
  async function revokeBetweenTheImports(): Promise<void> {
    const status = async ({ SecretID }: Token): Promise<number> =>
      (await two.gateway.put(`/v1/kv/app/x?token=${SecretID}`)).status;
    const until = (token: Token, wanted: number): Promise<void> =>
      two.fleet.until(`the secondary responds ${wanted}`, async () => (await status(token)) === wanted);
    const admin = await one.gateway.json<Token>('/v1/acl/token', {
      Policies: [{ Name: 'global-management' }],
    });
    const change = (method: 'PUT' | 'DELETE', path: string, body?: object, by = admin.SecretID) =>
      one.gateway.ask(method, `/v1/acl/${path}?token=${by}`, body && JSON.stringify(body));
    const ways = [
      ({ token }: Spare) => change('DELETE', `token/${token.AccessorID}`),
      ({ token }: Spare) => change('PUT', `token/${token.AccessorID}`, {}),
      ({ role }: Spare) => change('DELETE', `role/${role}`),
      ({ role, Name }: Spare) => change('PUT', `role/${role}`, { Name }),
      ({ policy }: Spare) => change('DELETE', `policy/${policy}`),
      ({ policy, Name }: Spare) => change('PUT', `policy/${policy}`, { Name, Rules: '' }),
    ];
    for (const [at, way] of ways.entries()) {
      const spare = must(spares[at]);
      await until(spare.token, 200);
      expect(await way(spare)).toMatchObject({ status: 200 });
      await until(spare.token, 403);
    }

    // Consul has neither this policy nor its token.
    const policy = await one.gateway.json<{ ID: string }>('/v1/acl/policy', {
      Name: 'new',
      Rules: 'acl = "write"',
    });
    const unknown = await one.gateway.json<Token>('/v1/acl/token', { Policies: [{ ID: policy.ID }] });
    const { token } = must(spares[ways.length]);
    const path = `token/${token.AccessorID}`;
    expect(await change('DELETE', path, undefined, unknown.SecretID)).toMatchObject({
      status: 500,
      text: expect.stringContaining('in force in dc1, but not in dc2'),
    });
    expect(await status(token)).toBe(200);
    await change('DELETE', path);
    await until(token, 403);
    expect(await change('DELETE', `token/${unknown.AccessorID}`)).toMatchObject({ status: 200 });
    expect(await change('PUT', `policy/${policy.ID}`, { Name: 'new' })).toMatchObject({ status: 200 });

    const local = await one.gateway.json<Token>('/v1/acl/token', { Local: true });
    const clone = await one.gateway.json<Token>(`/v1/acl/token/${local.AccessorID}/clone`, {});
    const { text: atConsul } = await one.direct.get('/v1/acl/tokens');
    expect([admin, local, clone].map(({ AccessorID }) => atConsul.includes(AccessorID))).toEqual([
      true,
      false,
      false,
    ]);
  }

  /** `finish` names what a client has changed at Consul, and not what the gateways have repeated there during `work`. */
  async function expectOnlyDirectChanges(work: () => Promise<void>): Promise<void> {
    const source = connect(one.consul.url, { token: root });
    const gateway = connect(one.gateway.agent.url, { token: root });
    ends.push(
      () => source.close(),
      () => gateway.close(),
    );
    const read = (): Promise<Reading> =>
      readLists(source, { datacenter: 'dc1', keyListPolicy: false }, new Map());
    const imported = await read();
    await work();
    const { role, policy, Name } = must(spares.at(-1));
    const created = await one.direct.json<Token>('/v1/acl/token', {});
    await one.direct.json(`/v1/acl/policy/${policy}`, { Name, Rules: '' });
    await one.direct.ask('DELETE', `/v1/acl/role/${must(spares[0]).role}`);
    await one.direct.json(`/v1/acl/role/${role}`, { Name });
    const { signal } = new AbortController();
    const how = { gateway, signal, read, clock: systemClock, skip: [], without: [], say: () => undefined };
    expect(await directChanges(how, imported)).toEqual([
      `policy ${policy} was created or changed`,
      `role ${role} was created or changed`,
      `role ${must(spares[0]).role} was deleted`,
      `token ${created.AccessorID} was created or changed`,
    ]);
  }

  test('loses no write and refuses no token, and revocations reach the secondary before its import and after it', async () => {
    const atConsul = await verdicts(two.direct);
    expect(Object.values(atConsul)).toEqual([200, 200, 403, 200, 200, 403]);

    let isOver = false;
    const denied: string[] = [];
    const acknowledged: string[] = [];
    const load = async (name: 'global' | 'local'): Promise<void> => {
      for (let n = 0; !isOver; n++, await setTimeout(100)) {
        const key = `app/${name}/${n}`;
        const { status, text } = await two.gateway.put(`/v1/kv/${key}?token=${tokens[name].SecretID}`, 'x');
        if (status === 403) denied.push(`${key}: ${text}`);
        if (text === 'true') acknowledged.push(key);
      }
    };
    const clients = Promise.all([load('global'), load('local')]);
    try {
      const ending = (end: RegExp) => ({ code: 0, stdout: expect.stringMatching(end) });
      const runs = await Promise.all(
        [two, one].map((each) => migrate(each, 'run', '-to=cutover', '-yes', ...short)),
      );
      expect(runs).toMatchObject([{ code: 0 }, { code: 0 }]);
      const finish = (at: Datacenter) => migrate(at, 'finish', `-from=${at.consul.url}`, '-yes');
      expect(await finish(one)).toMatchObject(ending(/Keep Consul running.* in all datacenters\.\n$/));
      await expectOnlyDirectChanges(revokeBetweenTheImports);
      expect(await finish(two)).toMatchObject(ending(/\nConsul can be turned off in all datacenters\.\n$/));
      await Promise.all([one.consul.kill(), two.consul.kill()]);
      expect(await verdicts(two.gateway)).toEqual(atConsul);
    } finally {
      isOver = true;
      await clients;
    }
    const stored = await two.gateway.keys('app/');
    expect({ denied, lost: acknowledged.filter((key) => !stored.has(key)) }).toEqual({
      denied: [],
      lost: [],
    });
    expect(acknowledged.length).toBeGreaterThan(2);

    const write = async ({ SecretID }: Token) =>
      (await two.gateway.put(`/v1/kv/app/x?token=${SecretID}`)).status;
    expect(await write(tokens.revoked)).toBe(200);
    expect((await one.gateway.ask('DELETE', `/v1/acl/token/${tokens.revoked.AccessorID}`)).text).toBe('true');
    await two.fleet.until('the revoked token fails', async () => (await write(tokens.revoked)) === 403);
    expect(await write(await one.gateway.json<Token>('/v1/acl/token', { Policies: [{ Name: 'app' }] }))).toBe(
      200,
    );
  }, 400_000);
});
