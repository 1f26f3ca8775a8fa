import { Resolver } from 'node:dns/promises';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, request as httpRequest, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Gate } from '../../../migration/gate.ts';
import type { StatusBody } from '../../../migration/status.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { must } from '../../../src/kernel/assert.ts';
import { startConsulHost, type ConsulHost } from '../../support/consul-host.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { shortQueries } from '../../support/patience.ts';
import { mostGates } from '../../support/skips.ts';

/** What the reads of a node show of it. */
type NodeRead = { readonly Node: Indexed; readonly Services: { readonly ipp: Indexed } } & readonly Indexed[];
interface Indexed {
  readonly ModifyIndex: number;
}

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const acl = { enabled: true, default_policy: 'deny' };
const base = '/v1/grapevine/migration';
/** A test is too short for the evidence of a report. No other gate is skipped. */
const short = [
  'staleness',
  'non-transient',
  'sessions',
  'tail-lag',
  'window',
  'bypass-writes',
  'sweep',
  'persistent',
  'access',
  'dropped',
].flatMap((gate) => ['-skip', `report-${gate}`]);
const patient = [
  ...short,
  '-skip',
  'rollback-rehearsed',
  '-reason',
  'a test is short',
  '-hold',
  '10s',
  '-yes',
];

describeRealConsul('a command that says yes harms no client', () => {
  let consul: RealConsul;
  let there: FleetClient;
  let fleet: FleetProcess;
  let g1: FleetGateway;
  let g2: FleetGateway;
  let host: ConsulHost | undefined;
  let link: Server | undefined;

  beforeAll(async () => {
    const tokens = { master, default: master, agent: master };
    consul = await startRealConsul({
      config: { acl: { ...acl, tokens }, dns_config: { only_passing: true }, ...shortQueries },
    });
    there = new FleetClient(consul.url);
    await there.putKey('app/x', '1');
    const migration = { source: consul.url, token: master, limits: { lag: '30s' } };
    fleet = await FleetProcess.start({
      regions: ['eu', 'eu', 'eu'],
      isGroup: true,
      config: { migration, acl: { ...acl, tokens: { default: master } } },
    });
    [g1, g2] = [fleet.gateway('g1'), fleet.gateway('g2')];
  });

  afterAll(async () => {
    link?.close().closeAllConnections();
    there?.close();
    await host?.stop();
    await fleet?.close();
    await consul?.stop();
  });

  const cli = async (
    ...args: readonly string[]
  ): Promise<{ readonly code: number; readonly text: string }> => {
    const { code, stdout, stderr } = await g1.cli(...args, `-token=${master}`);
    return { code, text: stdout + stderr };
  };
  const succeeds = async (...args: readonly string[]): Promise<string> => {
    const { code, text } = await cli(...args);
    expect([code, text]).toEqual([0, text]);
    return text;
  };
  const gate = async (name: string, order: object): Promise<Gate | undefined> =>
    (await g1.json<StepReport>(`${base}/step`, { prefix: '', dryRun: true, ...order })).gates.find(
      (each) => each.name === name,
    );
  const phases = async (): Promise<readonly string[]> =>
    (await g1.json<StatusBody>(`${base}/status`)).rules.map(({ phase }) => phase);
  const hold = async (at: FleetClient, key: string, session: object): Promise<string> => {
    const { ID } = await at.json<{ ID: string }>('/v1/session/create', { LockDelay: '0s', ...session });
    expect((await at.put(`/v1/kv/${key}?flags=7&acquire=${ID}`, 'mine')).text).toBe('true');
    return ID;
  };
  const startHost = async (): Promise<FleetClient> => {
    host = await startConsulHost(consul, g1.agent.url, {
      acl: { ...acl, token_ttl: '1ms', tokens: { default: master } },
    });
    return new FleetClient(host.consul.url);
  };

  test("a setting of Consul's servers is named by plan and status, and blocks local-reads until every gateway sets it", async () => {
    await succeeds('migrate', 'run', '-to=shadow', ...patient);
    expect(await succeeds('migrate', 'plan')).toMatch(
      /dns_config \{\n +only_passing = true\n +\}.*passthrough: Consul's server has a default token/s,
    );
    expect(await cli('status')).toEqual({
      code: 3,
      text: expect.stringContaining('dns_config.only_passing, which'),
    });
    expect(await cli('migrate', 'run', '-to=local-reads', ...patient)).toEqual({
      code: 1,
      text: expect.stringContaining('consul-settings'),
    });

    await there.json('/v1/acl/policy', { Name: 'operator', Rules: 'operator = "read"' });
    const { SecretID } = await there.json<{ SecretID: string }>('/v1/acl/token', {
      Policies: [{ Name: 'operator' }],
    });
    expect((await g1.get(`${base}/plan?token=${SecretID}`)).text).toMatch(/only_passing = \S*hidden/);
    expect((await g1.get(`${base}/status?token=${SecretID}`)).text).toMatch(
      /only_passing","value":"\S{1,6}hidden/,
    );

    // Another value on purpose counts too.
    for (const gateway of fleet.gateways) {
      const file = join(dirname(gateway.agent.dataDir), 'agent.json');
      const config = JSON.parse(readFileSync(file, 'utf8')) as object;
      expect((await gate('consul-settings', { phase: 'local-reads' }))?.detail).toContain(gateway.name);
      writeFileSync(file, JSON.stringify({ ...config, dns_config: { only_passing: gateway !== g2 } }));
      expect((await gateway.put('/v1/agent/reload')).status).toBe(200);
    }
    await succeeds('migrate', 'run', '-to=local-reads', ...patient);
  });

  test.each([
    ['Node', '/v1/catalog/node/printer', (read: NodeRead) => read.Node],
    ['Service', '/v1/catalog/node/printer', (read: NodeRead) => read.Services.ipp],
    ['Check', '/v1/health/node/printer', (read: NodeRead) => read[0]],
  ])(
    'in local-reads, one of two writers wins the compare-and-set of a %s that both have read at another server',
    async (kind, path, entryOf) => {
      const Node = `printer-${kind}`;
      await there.json('/v1/catalog/register', {
        Node,
        Address: '127.0.0.9',
        Service: { Service: 'ipp' },
        Check: { Name: 'ink', Status: 'critical' },
      });
      let read: Indexed | undefined;
      await fleet.until('the copy serves the entry', async () => {
        read = entryOf(await g2.json(path.replace('printer', Node)));
        return must(read).ModifyIndex > 2 ** 50;
      });
      const entry = (n: number): object =>
        ({
          Node: { Node, Address: `127.0.0.${n}` },
          Service: { ID: 'ipp', Service: 'ipp', Port: n },
          Check: { Node, CheckID: 'ink', Name: 'ink', Status: 'critical', Output: `${n}` },
        })[kind] ?? {};
      const write = async (at: FleetClient, n: number): Promise<number> => {
        const op = {
          Verb: 'cas',
          ...(kind === 'Service' && { Node }),
          [kind]: { ...entry(n), ModifyIndex: read?.ModifyIndex },
        };
        return (await at.put('/v1/txn', JSON.stringify([{ [kind]: op }]))).status;
      };
      expect((await Promise.all([write(g1, 10), write(g2, 11)])).toSorted()).toEqual([200, 409]);
      expect(await write(g2, 12)).toBe(409);
    },
  );

  test("a transaction that only reads is sent to Consul with Consul's index", async () => {
    let Index = 0;
    await fleet.until(
      'the copy serves the key',
      async () => (Index = must(await g2.key('app/x', 'stale')).modifyIndex) > 2 ** 50,
    );
    const check = JSON.stringify([{ KV: { Verb: 'check-index', Key: 'app/x', Index } }]);
    expect((await g1.put('/v1/txn?consistent', check)).status).toBe(200);
    await there.putKey('app/x', '2');
    expect((await g1.put('/v1/txn?consistent', check)).status).toBe(409);
  });

  test('a direct write that a refused compare-and-set brings to a gateway still counts as bypassing', async () => {
    const named = async (): Promise<boolean> =>
      (await g1.json<StatusBody>(`${base}/status`)).gateways.some(({ status }) =>
        status?.parts?.bypass?.some.some(({ key }) => key === 'app/contended'),
      );
    await g2.putKey('app/contended', 'through a gateway');
    await succeeds('migrate', 'pause', '-reason=only the refusal may bring the write');
    await there.putKey('app/contended', 'directly');
    expect((await g2.put('/v1/kv/app/contended?cas=1', 'late')).text).toBe('false');
    await until(named);
    await succeeds('migrate', 'resume');
  });

  test('a lock on a host that is not swapped refuses the cutover of its prefix, and run cuts nothing over before the catalog can follow', async () => {
    const agent = await startHost();
    const session = await hold(agent, 'db/leader', {});
    await agent.json('/v1/session/create', { Name: 'standby' });
    const name = must(host).consul.nodeName;
    await fleet.until(
      'the gate names the lock',
      async () => (await gate('no-held-locks', { phase: 'cutover' }))?.state === 'red',
    );
    expect((await gate('no-held-locks', { phase: 'cutover' }))?.detail).toMatch(
      new RegExp(`"db/leader" use Consul's agent on "${name}".*may belong to standbys`),
    );
    expect(await gate('no-held-locks', { prefix: 'app/', phase: 'cutover' })).toMatchObject({
      state: 'green',
    });

    await agent.put(`/v1/session/destroy/${session}`);
    expect(await cli('migrate', 'run', '-to=cutover', ...patient)).toEqual({
      code: 1,
      text: expect.stringContaining('no-client-agents'),
    });
    expect(await phases()).toEqual(['local-reads', 'local-reads']);
    await agent.put('/v1/agent/leave');
    agent.close();
    await must(host).stop();
    host = undefined;
  });

  test('a forward step of the catalog leaves out no live gateway, and a rollback does', async () => {
    const without = { kind: 'catalog', without: ['g3'], reason: 'in a hurry' };
    expect(await gate('gateways-act-on-this-step', { ...without, phase: 'cutover' })).toMatchObject({
      state: 'red',
      detail: expect.stringContaining('g3 is alive'),
    });
    expect(await gate('gateways-act-on-this-step', { ...without, phase: 'shadow' })).toMatchObject({
      state: 'green',
    });
  });

  test.each(['24h', ''])(
    'a session on an external node with the TTL %j may cross the cutover if a gateway has created it',
    async (TTL) => {
      await g2.json('/v1/catalog/register', { Node: 'jobs', Address: '127.0.0.9' });
      const session = await hold(g2, 'jobs/daily', { Node: 'jobs', Checks: [], NodeChecks: [], TTL });
      for (const each of fleet.gateways)
        await until(async () => (await each.key('jobs/daily'))?.session === session);
      expect(await gate('no-held-locks', { phase: 'cutover' })).toMatchObject({
        detail: 'held locks keep their holders',
      });
      await g2.put(`/v1/session/destroy/${session}`);
    },
  );

  test('a holder that asks a server must renew through a gateway, and its old blocking query ends with its own session', async () => {
    const session = await hold(there, 'app/leader', { TTL: '10m' });
    await hold(there, 'app/lasting', {});
    await fleet.until('the gate names both locks', async () =>
      /"app\/leader" have not renewed.*"app\/lasting" have no TTL/.test(
        (await gate('no-held-locks', { phase: 'cutover' }))?.detail ?? '',
      ),
    );
    expect(await gate('no-held-locks', { phase: 'cutover' })).toMatchObject({
      state: 'red',
      waitMs: 600_000,
    });
    const before = must(await there.key('app/leader'));
    const watched = there.key('app/leader', `index=${before.modifyIndex}&wait=10m`);

    expect((await g2.put(`/v1/session/renew/${session}`)).status).toBe(200);
    const output = await succeeds('migrate', 'run', '-to=cutover', ...patient);

    expect(output).toMatch(
      /written directly at Consul in the report's window, such as "app\/.*close its connections.*-> cutover.*Keep Consul running/s,
    );
    const woken = must(await watched);
    expect(woken).toEqual({ ...before, modifyIndex: woken.modifyIndex });
    expect(await g1.key('app/leader')).toMatchObject({ session, lockIndex: 1, flags: 7, value: 'mine' });
    const logs = (): string => fleet.gateways.map(({ agent }) => agent.output()).join('');
    // The gateways have 2 s to claim a write, and a cutover can be quicker.
    await until(() => /written directly at Consul.*app\/leader/.test(logs()));
    expect(logs()).not.toMatch(new RegExp(`written directly at Consul.*index\\W+${woken.modifyIndex}\\b`));
    await there.put(`/v1/session/destroy/${must(await g1.key('app/lasting')).session}`);
  });

  test('status and a metric name a host that joins Consul after the cutover', async () => {
    const agent = await startHost();
    let status = { code: 0, text: '' };
    await fleet.until('status names the host', async () =>
      (status = await cli('status')).text.includes(must(host).consul.nodeName),
    );
    expect(status.code).toBe(3);
    await fleet.until('the copier counts it', async () => {
      const all = await Promise.all(fleet.gateways.map((each) => each.get('/v1/agent/metrics')));
      return all.some(({ text }) => /hosts\.late","Value":1/.test(text));
    });
    await agent.put('/v1/agent/leave');
    agent.close();
  });

  test('final is refused while a name server and a proxy ask Consul, and names both', async () => {
    const resolver = new Resolver();
    resolver.setServers([`127.0.0.1:${consul.ports.dns}`]);
    let found: Gate | undefined;
    await fleet.until('the gate names both', async () => {
      await Promise.all([
        resolver.resolve4('consul.service.consul'),
        there.get('/v1/health/checks/ipp'),
        there.get('/v1/status/leader'),
      ]);
      found = await gate('consul-servers', { kind: 'catalog', phase: 'final' });
      return /DNS quer/.test(found?.detail ?? '') && /\/v1\/health\/checks\//.test(found?.detail ?? '');
    });
    expect(found).toMatchObject({ state: 'red', detail: expect.stringContaining(consul.nodeName) });
    // Replication and the sweeps have read these all along.
    expect(found?.detail).not.toMatch(/\/v1\/(catalog|status|health\/state)/);
  });

  test('a pause of the ACLs delays writes also after a restart, refuses a rollback, and no import follows its end', async () => {
    const { id } = await g1.json<{ id: string }>(`${base}/acl-pause`, {});
    const takeOver = (part: object): Promise<string> =>
      g1.put('/v1/grapevine/acl/take-over', JSON.stringify(part)).then(({ text }) => text);
    expect(await takeOver({ First: true })).toContain('another import of the ACLs is under way');
    expect(await takeOver({ Last: true, Pause: id, Total: 3 })).toContain(
      'has changed what this one has sent',
    );
    const follower = must(fleet.gateways.find((each) => each !== g1));
    const count = async (): Promise<number> => (await there.json<unknown[]>('/v1/acl/tokens')).length;
    const before = await count();
    const rollback = await g1.put(
      `${base}/step`,
      JSON.stringify({ prefix: '', phase: 'local-reads', skip: mostGates, reason: 'r' }),
    );
    expect([rollback.status, rollback.text]).toEqual([409, expect.stringContaining('importing the ACLs')]);
    await follower.kill();
    await follower.restart();
    // Autopilot shows no tolerance, because Consul has a single server.
    for (const each of fleet.gateways) {
      await each.untilAnswer('/v1/grapevine/groups', ({ text }) => text.includes('"FailureTolerance":1'));
      await each.untilAnswer('/v1/kv/none?consistent', ({ status }) => status === 404);
    }
    // Nobody ends this pause, so the gateways do.
    const created = follower.json<{ AccessorID: string }>('/v1/acl/token', {});
    await sleep(500);
    const isStillPaused = /"aclPause"/.test((await g1.get(`${base}/status`)).text);
    const during = await count();
    if (isStillPaused && /"aclPause"/.test((await g1.get(`${base}/status`)).text))
      expect(during).toBe(before);
    expect((await there.get(`/v1/acl/token/${(await created).AccessorID}`)).status).toBe(200);
    const late = await g1.put('/v1/grapevine/acl/take-over', JSON.stringify({ Last: true, Pause: id }));
    expect([late.status, late.text]).toEqual([409, expect.stringContaining('has ended before their import')]);
  });

  test('finish keeps every token that was created or revoked at a gateway, names a direct change, and then refuses every step back', async () => {
    let [lists, direct] = [0, ''];
    // The third list of binding rules is the end of the last reading.
    link = createServer((incoming, outgoing) => {
      const isLast = incoming.url === '/v1/acl/binding-rules' && ++lists === 3;
      const changed = isLast
        ? there
            .json<{ AccessorID: string }>('/v1/acl/token', {})
            .then(({ AccessorID }) => (direct = AccessorID))
            .then(() => sleep(1000))
        : Promise.resolve();
      void changed.then(() =>
        incoming.pipe(
          httpRequest(
            `${consul.url}${incoming.url}`,
            { method: incoming.method, headers: incoming.headers },
            (answer) => answer.pipe(outgoing.writeHead(answer.statusCode ?? 502, answer.headers)),
          ),
        ),
      );
    }).listen(0, '127.0.0.1');
    await until(() => must(link).listening);
    const [valid, revoked] = [new Set<string>(), new Set<string>()];
    const command = { isOver: false };
    const churn = fleet.gateways.map(async (gateway) => {
      for (let n = 0; !command.isOver; n++) {
        const { AccessorID, SecretID } = await gateway.json<{ AccessorID: string; SecretID: string }>(
          '/v1/acl/token',
          {},
        );
        await sleep(200);
        if (n % 2 === 1)
          expect((await gateway.ask('DELETE', `/v1/acl/token/${AccessorID}`)).text).toBe('true');
        (n % 2 === 1 ? revoked : valid).add(SecretID);
      }
    });
    const from = `-from=http://127.0.0.1:${(link.address() as AddressInfo).port}`;
    await fleet.until(
      'the clients of Consul have been quiet for a minute',
      async () => (await gate('consul-servers', { kind: 'catalog', phase: 'final' }))?.state === 'green',
      120_000,
    );

    const first = await cli('migrate', 'finish', '-yes', from).finally(() => (command.isOver = true));
    await Promise.all(churn);

    expect(first).toEqual({
      code: 1,
      text: expect.stringContaining(`token ${direct} was created or changed`),
    });
    expect(first.text).toMatch(
      /Idle blocking queries.*backup jobs.*Imported.*-> final.*Writes of ACLs were paused/s,
    );
    expect(await cli('migrate', 'phase', '', 'cutover')).toMatchObject({ code: 1 });
    expect(await succeeds('migrate', 'finish', '-yes')).toContain('Consul can be turned off');
    await consul.kill();
    const statuses = async (secrets: ReadonlySet<string>): Promise<ReadonlySet<number>> =>
      new Set(
        await Promise.all(
          [...secrets].map(async (secret) => (await g2.get(`/v1/acl/token/self?token=${secret}`)).status),
        ),
      );
    expect([await statuses(valid), await statuses(revoked)]).toEqual([new Set([200]), new Set([403])]);
  }, 300_000);
});
