import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { GatewayClient } from '../../../compat/host/gateway-client.ts';
import { GatewayProxy } from '../../../compat/host/gateway-proxy.ts';
import { OwnWrites } from '../../../compat/host/own-writes.ts';
import type { GatewayLink } from '../../../compat/light/gateway-link.ts';
import type { Method } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import { FleetProcess } from '../../support/fleet-process.ts';
import { apiRequest } from '../../support/state.ts';

describe('a host that moves to a gateway of another region right after a write', () => {
  let fleet: FleetProcess;
  const client = new GatewayClient(undefined);
  const link = { isAttached: true, gateway: '', beat: () => undefined };
  let delayMs = 200;
  const proxy = new GatewayProxy({
    client,
    link: link as unknown as GatewayLink,
    nodeName: 'host',
    settings: { translateWanAddrs: false, kvValueBytesMax: 1024, txnBytesMax: 1024, discoveryStaleMsMax: 0 },
    usesCache: false,
    responseHeaders: {},
  });

  async function askAt(gateway: string, method: Method, path: string, body = ''): Promise<string> {
    link.gateway = fleet.gateway(gateway).agent.url;
    const reply = await proxy.pass(apiRequest(method, path, body)).reply;
    const shown = reply.body instanceof Uint8Array ? Buffer.from(reply.body) : await text(reply.body);
    return `${reply.status} ${String(shown)}`;
  }

  beforeAll(async () => {
    fleet = await FleetProcess.start({ regions: ['eu', 'us'], links: { delayMs: () => delayMs } });
    for (const { agent } of fleet.gateways) await client.readiness(agent.url);
  });
  afterAll(async () => {
    client.close();
    await fleet?.close();
  });

  test.each([
    ['a key', '/v1/kv/one', 'new', '/v1/kv/one?raw', 'new'],
    ['a list of keys', '/v1/kv/tree/two', '', '/v1/kv/tree/?keys', 'tree/two'],
    [
      'the catalog',
      '/v1/catalog/register',
      '{"Node":"db","Address":"192.0.2.1"}',
      '/v1/catalog/nodes',
      '"db"',
    ],
    ['sessions', '/v1/session/create', '{"Name":"job","Node":"g1"}', '/v1/session/list', '"job"'],
  ])('reads its write to %s', async (_, written, body, read, shown) => {
    expect(await askAt('g1', 'PUT', written, body)).toMatch(/^200/);
    expect(await askAt('g2', 'GET', read)).toContain(shown);
  });

  test('reads its write in a transaction', async () => {
    await askAt('g1', 'PUT', '/v1/kv/three', 'new');
    expect(await askAt('g2', 'PUT', '/v1/txn', '[{"KV":{"Verb":"get","Key":"three"}}]')).toContain(
      btoa('new'),
    );
  });

  test('is not refused for a read that cannot be consistent', async () => {
    await askAt('g1', 'PUT', '/v1/kv/streamed');
    link.gateway = fleet.gateway('g2').agent.url;
    const passed = proxy.pass(apiRequest('GET', '/v1/kv/?recurse&stream'));
    expect((await passed.reply).status).toBe(200);
    passed.cancel();
  });

  test('waits for its write as long as a consistent read does', async () => {
    delayMs = 1500;
    try {
      await askAt('g1', 'PUT', '/v1/kv/far', 'new');
      expect(await askAt('g2', 'GET', '/v1/kv/far?raw')).toBe('200 new');
    } finally {
      delayMs = 200;
    }
  });

  test("reads the gateway's copy while the owner of the key is cut off; the catalog and a blocking query come first", async () => {
    await askAt('g1', 'PUT', '/v1/kv/cut', 'old');
    await fleet.gateway('g2').untilAnswer('/v1/kv/cut?raw', (answer) => answer.text === 'old');
    must(fleet.links).cutOff(['g1']);
    expect(await askAt('g1', 'PUT', '/v1/kv/cut', 'new')).toMatch(/^200/);
    const [key, ...others] = ['/v1/kv/cut?raw', '/v1/catalog/nodes', '/v1/kv/cut?raw&index=1'].map((path) =>
      askAt('g2', 'GET', path),
    );
    expect(await Promise.race([key, Promise.all(others)])).toEqual([
      expect.stringMatching(/^200 .*"db"/s),
      '200 old',
    ]);
    expect(await key).toBe('200 old');
  });
});

test('a write may be missing only at another gateway, and only for five seconds', () => {
  const writes = new OwnWrites();
  writes.acknowledged('a', 0);
  expect([
    writes.mayBeMissingAt('a', 0),
    writes.mayBeMissingAt('b', 5000),
    writes.mayBeMissingAt('b', 5001),
  ]).toEqual([false, true, false]);
});
