import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { patientConsulConfig } from '../../support/patience.ts';
import { killPlaceholders } from '../../support/placeholder.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { mostGates } from '../../support/skips.ts';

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
        skip: [...mostGates, 'acl-verdicts'],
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

  /** Undoes the swap, starts Consul's agent, and registers a service there. */
  async function returnToConsul(service: string): Promise<void> {
    expect(await swap('-undo', `-token=${consul.tokens.dns}`)).toMatchObject({ code: 0 });
    await web.start(agentCommand);
    // Consul's agent cannot resolve a token until it has joined again.
    await eventually(
      async () =>
        (await web.api.put('/v1/agent/service/register', JSON.stringify({ Name: service }))).status === 200,
    );
  }

  async function untilPassing(service: string): Promise<void> {
    for (const { api } of fleet.servers)
      await eventually(async () => {
        if ((await api.get(`/v1/health/service/${service}?passing&stale`)).text.includes('serfHealth'))
          return true;
        throw new Error(`Consul has ${(await atConsul.get('/v1/health/node/web-1')).text}`);
      });
  }

  /** The placeholder does not leave, so the node keeps `grapevine-health`. An agent of Consul 1.8 may not remove that. */
  async function crash(): Promise<void> {
    // Until the placeholder has joined, the member is still the swapped agent, and Consul itself declares that failed.
    await eventually(async () => {
      const members = await atConsul.json<{ Name: string; Tags: { acls?: string } }[]>('/v1/agent/members');
      return members.some(({ Name, Tags }) => Name === 'web-1' && (Tags.acls ?? '0') === '0');
    });
    await web.kill();
    killPlaceholders(web.dataDir);
  }

  /** Returns the node's checks and sessions at Consul: the agent's own before the gateways return, and all afterwards. */
  async function undoWhileGatewaysAreDown(service: string, hasCrashed: boolean) {
    await Promise.all(fleet.servers.map((each) => each.kill()));
    if (hasCrashed) await crash();
    await returnToConsul(service);
    await eventually(
      async () =>
        (await web.api.put('/v1/session/create', '{"Checks":["serfHealth","service:web"]}')).status === 200,
    );
    const read = (part: string) => atConsul.json<{ CheckID?: string }[]>(`/v1/${part}/node/web-1`);
    const node = async () => [...(await read('health')), ...(await read('session'))];
    const before = await node();
    await Promise.all(fleet.servers.map((each) => each.restart()));
    await untilPassing(service);
    return { before: before.filter(({ CheckID }) => CheckID !== 'grapevine-health'), after: await node() };
  }

  test('can be undone while the gateways are down, and keeps its node and a new session when they return', async () => {
    await migrateTo('local-reads');
    const { before, after } = await undoWhileGatewaysAreDown('since', false);
    expect(after).toEqual(before);
  }, 300_000);

  test('can be undone in the same way after a crash', async () => {
    await fleet.swap(web, '-keep-node');
    const { before, after } = await undoWhileGatewaysAreDown('after-crash', true);
    expect(after).toEqual(before);
  }, 300_000);

  test("passes again if Consul's agent returns after the gateways have seen the crash", async () => {
    await fleet.swap(web, '-keep-node');
    await crash();
    await eventually(async () =>
      (await atConsul.get('/v1/health/state/critical')).text.includes('grapevine-health'),
    );
    await returnToConsul('after-failure');
    await untilPassing('after-failure');
    expect((await atConsul.get('/v1/health/node/web-1')).text).not.toContain('grapevine-health');
  }, 300_000);
});
