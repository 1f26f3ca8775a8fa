import { once } from 'node:events';
import { createServer, request, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { nodeHeader } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type AgentProcess } from '../../support/agent-process.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { AclCluster } from '../acl/acl-cluster.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';

// These tests share their processes, and each goes on from the one before.
describeRealConsul("a host that never had Consul's agent, with TLS and ACLs", () => {
  let consul: ReferenceFleet;
  let fleet: ReferenceFleet;
  let atConsul: FleetClient;
  let host: Machine;
  let session: string;

  beforeAll(async () => {
    const options = { layout: 'one region', serversMax: 1 } as const;
    consul = await ReferenceFleet.start({ ...options, system: 'consul', hosts: ['eu'] });
    fleet = await ReferenceFleet.start({ ...options, source: consul });
    atConsul = must(consul.servers[0]).api;
    await fleet.run(['migrate', 'run', '-to=dual']);
  }, 400_000);
  afterAll(async () => {
    await fleet?.close();
    await consul?.close();
  });

  const untilPassing = (node: string): Promise<void> =>
    eventually(async () => {
      const all = await atConsul.json<{ Node: { Node: string }; Checks: { CheckID: string }[] }[]>(
        '/v1/health/service/web?passing',
      );
      const { Checks = [] } = all.find(({ Node }) => Node.Node === node) ?? {};
      return Checks.some(({ CheckID }) => CheckID === 'grapevine-health');
    });
  const shown = (node: string): Promise<unknown> => atConsul.json(`/v1/catalog/node/${node}`);
  const untilStatus = (text: RegExp): Promise<void> =>
    eventually(async () => text.test((await fleet.command(['migrate', 'status'])).stdout));

  test('has its own name at Consul, and its own token creates sessions there', async () => {
    host = await fleet.addHost('new-1', 'eu');
    await untilPassing('new-1');
    const own = host.client(fleet.hostTokens.get('new-1'));
    ({ ID: session } = await own.json<{ ID: string }>('/v1/session/create', { Name: 'own' }));
    expect(await atConsul.json(`/v1/session/info/${session}`)).toMatchObject([{ Node: 'new-1' }]);
    expect(await shown('grapevine-new-1')).toBeNull();
    expect(await fleet.run(['migrate', 'status'])).not.toContain('grapevine-NAME');
  });

  test('keeps the name and the session through a restart, and both catalogs are equal', async () => {
    host.signal('SIGALRM');
    await host.process.exited();
    await host.restart();
    await untilPassing('new-1');
    expect(await atConsul.json(`/v1/session/info/${session}`)).toHaveLength(1);
    await fleet.run(['migrate', 'verify', '-kind=catalog']);
  });

  test("loses the session when it dies, also after a client has replaced its node's metadata, and returns with its name", async () => {
    await atConsul.json('/v1/catalog/register', { Node: 'new-1', Address: host.address });
    await host.kill();
    await eventually(
      async () => (await atConsul.json<unknown[]>(`/v1/session/info/${session}`)).length === 0,
    );
    await host.restart();
    await untilPassing('new-1');
    expect(await shown('grapevine-new-1')).toBeNull();
  });

  test('gets the prefix if another node has its name, leaves that node alone, and `status` says so', async () => {
    await atConsul.json('/v1/catalog/register', {
      Node: 'taken',
      Address: '192.0.2.1',
      Service: { Service: 'db' },
    });
    const before = await shown('taken');
    const taken = await fleet.addHost('taken', 'eu');
    await untilPassing('grapevine-taken');
    await untilStatus(/1 named grapevine-NAME at Consul: taken\./);
    expect(fleet.machine('eu-1').output()).toContain('another node has its name');
    await taken.terminate();
    await eventually(async () => (await shown('grapevine-taken')) === null);
    expect(await shown('taken')).toEqual(before);
  });

  test('gets the prefix while Consul lists a member of its name that has left, whose node Consul would remove', async () => {
    const gone = consul.machine('web-1');
    await gone.terminate();
    await eventually(async () => (await shown('web-1')) === null);
    const again = await fleet.addHost('web-1', 'eu');
    await untilPassing('grapevine-web-1');
    expect(await shown('web-1')).toBeNull();
    await again.terminate();
  });

  test('is removed when it leaves just after a client has replaced its metadata', async () => {
    const brief = await fleet.addHost('brief', 'eu');
    await untilPassing('brief');
    await atConsul.json('/v1/catalog/register', { Node: 'brief', Address: brief.address });
    await brief.terminate();
    await eventually(async () => (await shown('brief')) === null);
    expect((await atConsul.get('/v1/catalog/service/web')).text).not.toContain('brief');
  });

  test('takes only its own entries off a node that a client has given another ID', async () => {
    const ousted = await fleet.addHost('ousted', 'eu');
    await untilPassing('ousted');
    const other = { Node: 'ousted', ID: '11111111-2222-3333-4444-555555555555', Address: '192.0.2.2' };
    await atConsul.json('/v1/catalog/register', { ...other, Service: { Service: 'db' } });
    await ousted.kill();
    await eventually(async () => (await atConsul.json<unknown[]>('/v1/health/node/ousted')).length === 0);
    expect(await shown('ousted')).toEqual({
      Node: expect.objectContaining(other),
      Services: { db: expect.anything() },
    });
  });

  test('gets the prefix if the migration token may not write its name', async () => {
    const { ID, Rules } = await atConsul.json<{ ID: string; Rules: string }>('/v1/acl/policy/name/migration');
    await atConsul.json(`/v1/acl/policy/${ID}`, {
      Name: 'migration',
      Rules: `${Rules}\nnode "denied" { policy = "read" }`,
    });
    const denied = await fleet.addHost('denied', 'eu');
    await untilPassing('grapevine-denied');
    expect(await shown('denied')).toBeNull();
    expect(
      await fleet.machine('eu-1').api.json('/v1/grapevine/migration/host', { node: 'denied' }),
    ).toMatchObject({
      consul: {
        keeping: { problems: expect.arrayContaining([expect.stringContaining('the migration token lacks')]) },
      },
    });
    await denied.terminate();
  });

  test("no longer writes to its node once one of Consul's agents has taken it, and does not remove it", async () => {
    const agent = await consul.addHost('new-1', 'eu');
    const isAgents = async (): Promise<boolean> => {
      const { text } = await atConsul.get('/v1/health/node/new-1');
      return text.includes('serfHealth') && !text.includes('grapevine-health');
    };
    await eventually(async () => (await atConsul.get('/v1/health/node/new-1')).text.includes('serfHealth'));
    expect((await host.api.put('/v1/agent/service/register', '{"Name":"later"}')).status).toBe(200);
    await untilStatus(/node new-1.*another host's/);
    await eventually(isAgents);
    expect(await host.api.put('/v1/session/create', '{}')).toMatchObject({
      status: 500,
      text: expect.stringContaining("another host's"),
    });
    await host.terminate();
    // A host that leaves after it is removed in a later round.
    const last = await fleet.addHost('new-2', 'eu');
    await untilPassing('new-2');
    await last.terminate();
    await eventually(async () => (await shown('new-2')) === null);
    expect(await shown('new-1')).toMatchObject({ Node: { Address: agent.address } });
    expect([await isAgents(), await atConsul.json('/v1/catalog/service/later')]).toEqual([true, []]);
  });
});

describeRealConsul('a new host while Consul is slow', () => {
  const started: AgentProcess[] = [];
  let link: Server;
  /** Decides when a request reaches Consul. `send` resolves once Consul has responded. */
  let delay: (text: string, send: () => Promise<unknown>) => unknown;

  beforeEach(async () => {
    const consul = await startRealConsul();
    started.push(consul);
    delay = (_, send) => send();
    link = createServer((req, res) => {
      const { method, headers, url } = req;
      const send = (body: Buffer) =>
        new Promise((resolve) => {
          request(consul.url + url, { method, headers }, (answer) =>
            resolve(answer.pipe(res.writeHead(answer.statusCode ?? 500, answer.headers))),
          )
            .on('error', () => res.destroy())
            .end(body);
        });
      buffer(req).then(
        (body) => delay(`${url} ${body.toString()}`, () => send(body)),
        () => res.destroy(),
      );
    }).listen(0, '127.0.0.1');
    await once(link, 'listening');
    const source = `127.0.0.1:${(link.address() as AddressInfo).port}`;
    started.push(await startGateway({ config: { migration: { source } } }));
  });
  afterEach(async () => {
    for (const each of started.splice(0).toReversed()) await each.stop();
    link?.close().closeAllConnections();
  });

  /** Attaches the host `fresh`, and returns the node on which Consul has its sessions. */
  async function nodeAtConsul(): Promise<string | undefined> {
    const [consul, gateway] = [must(started[0]), must(started[1])];
    const host = await startLightAgent([gateway.url], { config: { node_name: 'fresh' } });
    started.push(host);
    delay = (_, send) => send();
    await (await fetch(`${host.url}/v1/session/create`, { method: 'PUT' })).text();
    return ((await (await fetch(`${consul.url}/v1/session/list`)).json()) as { Node: string }[])[0]?.Node;
  }

  test('keeps its name if its first attempt creates the node just before the second', async () => {
    const creations: (() => Promise<unknown>)[] = [];
    delay = async (text, send) => {
      if (!/^\/v1\/txn.*"fresh"/.test(text) || creations.push(send) > 2) await send();
      else if (creations.length === 2) await must(creations[0])().then(send);
    };
    expect(await nodeAtConsul()).toBe('fresh');
    expect(creations.length).toBeGreaterThanOrEqual(2);
  });

  test('keeps its name after one stall, at a gateway without `migration.source`', async () => {
    const [consul, copier] = [must(started[0]), must(started[1])];
    const other = await startGateway({
      config: { bootstrap: false, migration: {}, retry_join: [`127.0.0.1:${copier.ports.serfLan}`] },
    });
    started.push(other);
    const [program, ...args] = gatewayCommand();
    const run = await runCommand(program, [
      ...args,
      'migrate',
      'run',
      '-to=shadow',
      `-http-addr=${copier.url}`,
    ]);
    expect(run).toMatchObject({ code: 0 });
    let reads = 0;
    delay = (text, send) => (text.startsWith('/v1/catalog/node/fresh') && ++reads === 1) || send();
    started.push(await startLightAgent([other.url], { config: { node_name: 'fresh' } }));
    expect(await (await fetch(`${consul.url}/v1/catalog/node/fresh`)).json()).toMatchObject({
      Node: { Node: 'fresh' },
    });
    expect(reads).toBeGreaterThanOrEqual(2);
  });

  test('attaches with the prefix while Consul hangs', async () => {
    let held = 0;
    delay = (text, send) => (text.startsWith('/v1/catalog/node/fresh') ? ++held : send());
    expect(await nodeAtConsul()).toBe('grapevine-fresh');
    expect(held).toBeGreaterThanOrEqual(2);
  });

  test("gets no session on a server's node before it has attached, unless it names that node", async () => {
    const [consul, gateway] = [must(started[0]), must(started[1])];
    const create = async (body: string): Promise<string> => {
      const headers = { [nodeHeader]: 'fresh' };
      return (await fetch(`${gateway.url}/v1/session/create`, { method: 'PUT', headers, body })).text();
    };
    for (const body of ['', '{"TTL":"15s"}', '{"Node":null}'])
      expect(await create(body)).toBe('Missing node registration');
    expect(await create(JSON.stringify({ Node: consul.nodeName }))).toContain('"ID"');
  });
});

describeRealConsul('a host whose node the migration token may not write at Consul', () => {
  const cluster = new AclCluster();
  const started: AgentProcess[] = [];
  beforeAll(async () => {
    await cluster.start({ default_policy: 'allow' }, {});
    const { secret } = await cluster.token('acl = "read" node_prefix "" { policy = "read" }');
    const gateway = await startGateway({ config: { migration: { source: cluster.url(), token: secret } } });
    started.push(gateway);
    started.push(await startLightAgent([gateway.url], { config: { datacenter: 'prod' } }));
  });
  afterAll(async () => {
    for (const each of started.toReversed()) await each.stop();
    await cluster.stop();
  });

  const refused = /Missing node registration: .* "grapevine-.*the migration token has node:write/;
  test.each([
    ['', refused],
    ['{"Node":null}', refused],
    ['{"TTL":"0s"}', refused],
    ['{"Checks":[]}', refused],
    ['{"TTL":"15s"}', /"ID"/],
  ])(
    "gets a session on a server's node only with a TTL, which ends it after the host: %s",
    async (body, text) => {
      const answer = await fetch(`${must(started[1]).url}/v1/session/create`, { method: 'PUT', body });
      expect(await answer.text()).toMatch(text);
    },
  );

  test("leaves the gateway's own clients their sessions on a server's node, as a load balancer before Consul does", async () => {
    const answer = await fetch(`${must(started[0]).url}/v1/session/create`, { method: 'PUT' });
    expect(await answer.text()).toContain('"ID"');
  });
});
