import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { patientConsulConfig } from '../../support/patience.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';

describeRealConsul('a kept host at a group of three gateways, with TLS and ACLs', () => {
  let consul: ReferenceFleet;
  let fleet: ReferenceFleet;
  let web: Machine;
  let atConsul: FleetClient;
  let agentCommand: readonly string[];

  const events = async (at: FleetClient): Promise<string> =>
    (await at.json<{ Name: string }[]>('/v1/event/list'))
      .map(({ Name }) => Name)
      .toSorted()
      .join();

  function swap(...flags: readonly string[]): Promise<CommandResult> {
    const [program, ...args] = fleet.swapCommand(web);
    return runCommand(must(program), [...args, ...flags], { cwd: web.directory });
  }

  async function migrateTo(phase: string): Promise<void> {
    for (const kind of ['kv', 'catalog']) {
      const step = {
        kind,
        prefix: '',
        phase,
        override: true,
        skip: ['acl-verdicts'],
        reason: 'a test has no evidence',
      };
      await eventually(async () =>
        /"result":"(done|waiting)"/.test(
          (await fleet.machine('eu-1').api.put('/v1/grapevine/migration/step', JSON.stringify(step))).text,
        ),
      );
    }
  }

  beforeAll(async () => {
    consul = await ReferenceFleet.start({
      system: 'consul',
      layout: 'one region',
      serversMax: 1,
      hosts: ['eu'],
      serverConfig: patientConsulConfig,
    });
    [web, atConsul] = [consul.machine('web-1'), must(consul.servers[0]).api];
    agentCommand = web.command;
    await atConsul.put('/v1/event/fire/old');
    fleet = await ReferenceFleet.start({ source: consul, layout: 'one region' });
    for (const phase of ['mirror', 'dual', 'shadow']) await migrateTo(phase);
  }, 400_000);
  afterAll(async () => {
    await fleet?.close();
    await consul?.close();
  });

  describeRealConsul(
    'before its swap',
    () => {
      test('is refused for a DNS token that its files lack', async () => {
        await web.api.put('/v1/agent/token/default', '{"Token":""}');
        await web.api.put('/v1/agent/token/dns', JSON.stringify({ Token: consul.tokens.dns }));
        const { stderr } = await swap(
          '-keep-node',
          '-dry-run',
          '-hcl=acl { tokens { default = "" dns = "" } }',
        );
        expect(stderr).toContain('set acl.tokens.dns');
        await web.api.put('/v1/agent/reload');
      });
    },
    '1.17',
  );

  test('gets each of its events once, wherever it is fired, and none that Consul has refused', async () => {
    await fleet.swap(web, '-keep-node');
    expect((await web.client(consul.tokens.app).put('/v1/event/fire/denied')).status).not.toBe(200);
    await web.api.put('/v1/event/fire/_rexec');
    for (const [at, { api }] of fleet.servers.entries()) await api.put(`/v1/event/fire/${at}?service=web`);
    await atConsul.put('/v1/event/fire/server?node=consul');
    await atConsul.put('/v1/event/fire/direct');
    await eventually(async () => (await events(web.api)).includes('direct'));
    expect(await events(web.api)).toBe('0,1,2,direct');
    expect(await events(web.client(consul.tokens.app))).toBe('');
  });

  test('reads its own registration in shadow, as do the clients of each gateway', async () => {
    for (const api of [web.api, ...fleet.servers.map((each) => each.api)]) {
      await api.put('/v1/agent/service/register', '{"Name":"job"}');
      expect(await api.json('/v1/health/service/job')).toHaveLength(1);
      await api.put('/v1/agent/service/deregister/job');
      expect(await api.json('/v1/health/service/job')).toHaveLength(0);
    }
  });

  test('refuses every request about the keyring, which a gateway still serves', async () => {
    for (const method of ['GET', 'POST', 'PUT', 'DELETE'])
      expect((await web.api.ask(method, '/v1/operator/keyring')).status).toBe(409);
    expect((await fleet.machine('eu-1').api.get('/v1/operator/keyring')).status).toBe(200);
  });

  test("gets the list of Consul's server if the migration token may not read events", async () => {
    const policy = await atConsul.json<{ ID: string; Name: string; Rules: string }>(
      '/v1/acl/policy/name/migration',
    );
    await atConsul.json(`/v1/acl/policy/${policy.ID}`, {
      Name: policy.Name,
      Rules: policy.Rules.replace(/^event_prefix.*/m, ''),
    });
    await atConsul.put('/v1/event/fire/later');
    await eventually(async () => (await events(web.api)).includes('later'));
    expect(await events(web.api)).toBe('direct,later,old,server');
  });

  test('can be undone while the gateways are down, and keeps its node and a new session when they return', async () => {
    await migrateTo('local-reads');
    await Promise.all(fleet.servers.map((each) => each.kill()));
    expect(await swap('-undo', `-token=${consul.tokens.dns}`)).toMatchObject({ code: 0 });
    await web.start(agentCommand);
    // Consul's agent cannot resolve a token until it has joined again.
    await eventually(
      async () => (await web.api.put('/v1/agent/service/register', '{"Name":"since"}')).status === 200,
    );
    await eventually(
      async () =>
        (await web.api.put('/v1/session/create', '{"Checks":["serfHealth","service:web"]}')).status === 200,
    );
    const node = (): Promise<unknown> =>
      Promise.all(['health', 'session'].map((part) => atConsul.json(`/v1/${part}/node/web-1`)));
    const before = await node();
    await Promise.all(fleet.servers.map((each) => each.restart()));
    for (const { api } of fleet.servers)
      await eventually(async () =>
        (await api.get('/v1/health/service/since?passing&stale')).text.includes('serfHealth'),
      );
    expect(await node()).toEqual(before);
  }, 300_000);
});
