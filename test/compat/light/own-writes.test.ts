import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { GatewayClient } from '../../../compat/host/gateway-client.ts';
import { GatewayProxy } from '../../../compat/host/gateway-proxy.ts';
import { OwnWrites } from '../../../compat/host/own-writes.ts';
import type { GatewayLink } from '../../../compat/light/gateway-link.ts';
import type { UpstreamRequest } from '../../../compat/proxy/upstream-request.ts';
import type { Method } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import { FleetProcess } from '../../support/fleet-process.ts';
import { apiRequest } from '../../support/state.ts';

describe('a host that moves to a gateway of another region right after a write', () => {
  let fleet: FleetProcess;
  const client = new GatewayClient(undefined);
  const link = { isAttached: true, gateway: '', beat: () => undefined };
  const warnings: string[] = [];
  let delayMs = 200;
  const proxy = new GatewayProxy({
    client,
    link: link as unknown as GatewayLink,
    nodeName: 'host',
    settings: { translateWanAddrs: false, kvValueBytesMax: 1024, txnBytesMax: 1024, discoveryStaleMsMax: 0 },
    usesCache: false,
    responseHeaders: {},
    log: { warn: (_, message) => void warnings.push(message) },
  });

  async function askAt(gateway: string, method: Method, path: string, body = ''): Promise<string> {
    link.gateway = fleet.gateway(gateway).agent.url;
    const reply = await proxy.pass(apiRequest(method, path, body)).reply;
    const shown = reply.body instanceof Uint8Array ? Buffer.from(reply.body) : await text(reply.body);
    return `${reply.status} ${String(shown)}`;
  }

  beforeAll(async () => {
    fleet = await FleetProcess.start({ regions: ['eu', 'us'], links: { delayMs: () => delayMs } });
    for (const { agent } of fleet.gateways) await client.ready(agent.url);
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
    expect(warnings).toEqual([]);
  });

  test("reads the gateway's copy while the owner of the key is cut off, and logs that once", async () => {
    await askAt('g1', 'PUT', '/v1/kv/cut', 'old');
    await fleet.gateway('g2').untilAnswer('/v1/kv/cut?raw', (answer) => answer.text === 'old');
    must(fleet.links).cutOff(['g1']);
    expect(await askAt('g1', 'PUT', '/v1/kv/cut', 'new')).toMatch(/^200/);
    const reads = [1, 2].map(() => askAt('g2', 'GET', '/v1/kv/cut?raw'));
    expect(await Promise.all(reads)).toEqual(['200 old', '200 old']);
    expect(warnings).toEqual([expect.stringContaining("may miss this host's last writes")]);
  });
});

test('only default reads at another gateway are changed, and only for five seconds', () => {
  const writes = new OwnWrites();
  const pathAt = (gateway: string, path: string, nowMs = 0, method = 'GET'): string | undefined =>
    writes.consistentRead({ method, path } as UpstreamRequest, gateway, nowMs)?.path;
  writes.acknowledged('a', 0);
  expect([pathAt('b', '/v1/snapshot'), pathAt('b', '/v1/query/db/execute')]).toEqual([undefined, undefined]);
  expect([pathAt('b', '/v1/kv/k'), pathAt('b', '/v1/kv/k?raw')]).toEqual([
    '/v1/kv/k?consistent',
    '/v1/kv/k?raw&consistent',
  ]);
  const chosen = ['stale', 'consistent', 'cached', 'max_stale=1s', 'raw&index=7', 'hash=a'];
  expect(chosen.filter((query) => pathAt('b', `/v1/kv/k?${query}`) !== undefined)).toEqual([]);
  expect([pathAt('a', '/v1/kv/k'), pathAt('b', '/v1/kv/k', 0, 'PUT')]).toEqual([undefined, undefined]);
  expect([pathAt('b', '/v1/kv/k', 5000), pathAt('b', '/v1/kv/k', 5001)]).toEqual([
    '/v1/kv/k?consistent',
    undefined,
  ]);
});
