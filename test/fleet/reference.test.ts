import { randomUUID } from 'node:crypto';
import { Resolver } from 'node:dns/promises';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { eventually, ReferenceFleet } from '../support/reference/fleet.ts';
import { fleetFile } from '../support/reference/grapevine.ts';
import type { Machine } from '../support/reference/machine.ts';

// Where features meet: two datacenters of the reference fleet. The tests share the fleet and run in order.

let fleet: ReferenceFleet;
let host: Machine;
let other: Machine;
let server: Machine;

beforeAll(async () => {
  fleet = await ReferenceFleet.start({ layout: 'two datacenters', hosts: ['eu', 'eu'] });
  [host, other, server] = [fleet.machine('web-1'), fleet.machine('web-2'), fleet.machine('eu-1')];
}, 300_000);
afterAll(() => fleet?.close(), 120_000);

const serversOf = (datacenter: string): readonly Machine[] =>
  fleet.servers.filter((each) => each.datacenter === datacenter);

/** Adds to the machine's configuration, in place of what an earlier call added. */
const configure = (machine: Machine, config: object): void =>
  machine.write('z-changed.json', JSON.stringify(config));

async function restartWith(machine: Machine, config: object): Promise<void> {
  await machine.kill();
  configure(machine, config);
  await machine.restart();
  await eventually(async () => (await machine.api.get('/v1/grapevine/ready')).status === 200);
}

async function tokenWith(Rules: string): Promise<string> {
  const Name = randomUUID();
  await server.api.json('/v1/acl/policy', { Name, Rules });
  return (await server.api.json<{ SecretID: string }>('/v1/acl/token', { Policies: [{ Name }] })).SecretID;
}

async function deleteToken(secret: string | undefined): Promise<void> {
  const { AccessorID } = await server.client(secret).json<{ AccessorID: string }>('/v1/acl/token/self');
  expect((await server.api.ask('DELETE', `/v1/acl/token/${AccessorID}`)).status).toBe(200);
}

function resolve({ address }: Machine, name: string): Promise<readonly string[]> {
  const resolver = new Resolver({ tries: 1, timeout: 30_000 });
  resolver.setServers([`${address}:8600`]);
  return resolver.resolve4(name);
}

const passingNodes = async (): Promise<readonly string[]> =>
  (await server.api.json<{ Node: { Node: string } }[]>('/v1/health/service/web?passing')).map(
    ({ Node }) => Node.Node,
  );

describe('permissions', () => {
  test('operator:write writes no key through mirror/apply, at the balancer or on a host', async () => {
    const token = await tokenWith('operator = "write"');
    const Records = [{ Kind: 'kv', Key: 'planted', Stamp: 5, Value: 'eA==' }];
    const body = JSON.stringify({ Source: 'x', Timeline: 0, Cursors: {}, Records });
    const viaBalancer = new FleetClient(fleet.balancer.url, { token });
    for (const client of [viaBalancer, host.client(token)])
      expect((await client.ask('POST', '/v1/grapevine/mirror/apply', body)).status).toBe(403);
    viaBalancer.close();
    expect(await server.api.key('planted', 'consistent')).toBeUndefined();
  });

  test("a reload rotates a host's default and DNS tokens, and a removed token stops working", async () => {
    const [first, second] = [
      await tokenWith(fleetFile('policies/app.hcl')),
      await tokenWith(fleetFile('policies/app.hcl')),
    ];
    const anonymous = host.client();
    const reload = async (tokens: object): Promise<void> => {
      configure(host, { acl: { tokens } });
      await fleet.run(['reload'], host);
    };
    await reload({ default: first, dns: first });
    await eventually(async () => (await anonymous.put('/v1/kv/rotated', '1')).text === 'true');
    await reload({ default: second, dns: second });
    await deleteToken(first);
    expect((await anonymous.put('/v1/kv/rotated', '2')).text).toBe('true');
    expect(await resolve(host, 'web-2.node.consul')).toEqual([other.address]);
    await reload({});
    expect((await anonymous.put('/v1/kv/rotated', '3')).status).toBe(403);
  });
});

describe("a host's own settings", () => {
  beforeAll(() =>
    restartWith(host, {
      translate_wan_addrs: true,
      limits: { kv_max_value_size: 2 ** 20, txn_max_req_len: 2 ** 21 },
      http_config: { block_endpoints: ['/v1/catalog/services'] },
      dns_config: { use_cache: true },
    }),
  );

  test('translate_wan_addrs counts on that host alone', async () => {
    const far = { Node: 'far', Address: '192.0.2.1', TaggedAddresses: { wan: '198.51.100.1' } };
    await host.api.json('/v1/catalog/register', { ...far, Datacenter: 'dc2', Service: { Service: 'db' } });
    const addressAt = async ({ api }: Machine): Promise<string | undefined> =>
      (await api.json<{ Node: { Address: string } }[]>('/v1/health/service/db?dc=dc2&consistent'))[0]?.Node
        .Address;
    expect([await addressAt(host), await addressAt(other)]).toEqual(['198.51.100.1', '192.0.2.1']);
  });

  test('kv_max_value_size and block_endpoints count on that host alone', async () => {
    const statusesAt = async ({ api }: Machine): Promise<readonly number[]> => [
      (await api.put('/v1/kv/large', 'x'.repeat(700_000))).status,
      (await api.get('/v1/catalog/services')).status,
    ];
    expect([await statusesAt(host), await statusesAt(other)]).toEqual([
      [200, 403],
      [413, 200],
    ]);
  });
});

describe('another datacenter', () => {
  test('gets the writes whose body names it', async () => {
    const there = { Node: 'named-in-body', Datacenter: 'dc2' };
    const Coord = { Vec: Array.from({ length: 8 }, () => 0.01), Error: 1, Adjustment: 0, Height: 0.001 };
    const listed = async (path: string): Promise<boolean> =>
      (await other.api.get(`/v1/${path}?dc=dc2&consistent`)).text.includes(there.Node);
    await other.api.json('/v1/catalog/register?dc=dc1', { ...there, Address: '192.0.2.2' });
    expect((await other.api.put('/v1/coordinate/update', JSON.stringify({ ...there, Coord }))).status).toBe(
      200,
    );
    await eventually(() => listed('coordinate/nodes'));
    await other.api.json('/v1/catalog/deregister', there);
    expect(await listed('catalog/nodes')).toBe(false);
  });

  test('12 MB of its values can be read on a host', async () => {
    for (let n = 0; n < 24; n++)
      await must(serversOf('dc2')[0]).api.putKey(`big/${n}`, `${n}`.padEnd(500_000));
    expect((await other.api.keys('big/', 'recurse&dc=dc2&consistent')).size).toBe(24);
  });

  test('is read without a failure while each of its servers is stopped in turn', async () => {
    for (const far of serversOf('dc2')) {
      await far.kill();
      for (const { api } of [other, ...serversOf('dc1')])
        expect((await api.get('/v1/kv/big/0?keys&stale&dc=dc2')).status).toBe(200);
      expect(await resolve(other, 'db.service.dc2.consul')).toEqual(['192.0.2.1']);
      await far.restart();
      await fleet.untilWhole();
    }
  });
});

describe('a host', () => {
  test('that is renamed leaves no twin, and force-leave of the old name succeeds', async () => {
    const agent = await tokenWith(fleetFile('policies/host.hcl').replaceAll('HOST', 'renamed'));
    await restartWith(other, { node_name: 'renamed', acl: { tokens: { agent } } });
    await eventually(async () => (await passingNodes()).includes('renamed'));
    await eventually(async () => !(await server.api.get('/v1/catalog/nodes')).text.includes('"web-2"'));
    expect((await server.api.put('/v1/agent/force-leave/web-2')).status).toBe(200);
  });

  test('whose token is deleted is named by status, and changes nothing', async () => {
    await deleteToken(fleet.hostTokens.get(host.name));
    const named = async (at: Machine): Promise<boolean> =>
      (await fleet.command(['status'], at)).stdout.includes(host.name);
    await eventually(async () => (await Promise.all(serversOf('dc1').map(named))).includes(true));
    configure(host, { dns_config: { use_cache: true }, node_meta: { changed: 'yes' } });
    await fleet.run(['reload'], host);
    expect((await server.api.get('/v1/catalog/node/web-1?consistent')).text).not.toContain('changed');
  });

  test('resolves names with use_cache while no server runs. After that power cut only the dead host is critical', async () => {
    const session = { Node: 'renamed', LockDelay: '0s' };
    const { ID } = await other.api.json<{ ID: string }>('/v1/session/create', session);
    expect((await other.api.put(`/v1/kv/leader?acquire=${ID}`)).text).toBe('true');
    expect(await resolve(host, 'web-1.node.consul')).toEqual([host.address]);
    const { Stats } = await other.api.json<{ Stats: { grapevine: { gateway: string } } }>('/v1/agent/self');
    const own = must(fleet.servers.find(({ url }) => url === Stats.grapevine.gateway));

    await Promise.all([other, ...serversOf('dc1')].map((machine) => machine.kill()));
    await eventually(async () => (await host.api.get('/v1/kv/leader')).status === 500);
    expect(await resolve(host, 'web-1.node.consul')).toEqual([host.address]);

    // The dead host's gateway returns first, and cannot write alone. It waits 10 s for its hosts.
    await own.restart();
    await delay(12_000);
    await Promise.all(serversOf('dc1').flatMap((each) => (each === own ? [] : each.restart())));
    await eventually(async () => (await server.api.key('leader', 'consistent'))?.session === '');
    await eventually(async () => (await passingNodes()).join() === 'web-1');
  });
});

test('after the loss of the primary datacenter, the steps of datacenters.md make the ACLs of dc2 writable', async () => {
  const secondary = must(serversOf('dc2')[0]);
  const create = (): Promise<unknown> => secondary.api.json('/v1/acl/policy', { Name: 'after-the-loss' });
  await Promise.all(serversOf('dc1').map((each) => each.kill()));
  await expect(create()).rejects.toThrow('500');
  await fleet.run(['follow', 'dc1', '-acl', '-stop'], secondary);
  await fleet.run(['share', '-acl'], secondary);
  expect(await create()).toHaveProperty('Name', 'after-the-loss');
  expect((await secondary.client(fleet.tokens.app).put('/v1/kv/after-the-loss')).text).toBe('true');
});
