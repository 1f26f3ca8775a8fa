import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { AgentProcess } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { readSettings } from '../../support/micronaut-reads.ts';
import { until } from '../../support/until.ts';

jest.setTimeout(60_000);

const grapevine = { small_index_prefixes: ['config/'] };
const running: AgentProcess[] = [];
let url: string;
let api: FleetClient;

async function start(config: object): Promise<AgentProcess> {
  const gateway = await startGateway({ config });
  running.push(gateway);
  return gateway;
}

beforeAll(async () => {
  ({ url } = await start({ grapevine }));
  api = new FleetClient(url);
});
afterAll(async () => {
  api.close();
  await Promise.all(running.map((gateway) => gateway.stop()));
});

/** Whether a response is still open after a moment. A slow machine can only make that true. */
const waits = async (response: Promise<unknown>): Promise<boolean> =>
  (await Promise.race([response, sleep(300, 'open')])) === 'open';

test("a watch with Micronaut's index waits, and then gets each change and each deletion", async () => {
  await api.putKey('config/shop/a', 'a');
  await api.putKey('config/shop/b', 'b');
  let { index } = await readSettings(url, 'config/shop/');
  for (const [change, values] of [
    [() => api.putKey('config/shop/b', 'c'), ['a', 'c']],
    [() => api.ask('DELETE', '/v1/kv/config/shop/a'), ['c']],
  ] as const) {
    const watch = readSettings(url, 'config/shop/', `&index=${index}`);
    expect(await waits(watch)).toBe(true);
    await change();
    expect((await watch).values).toEqual(values);
    ({ index } = await watch);
    expect(index).toBeLessThan(2 ** 31);
  }
});

test('a change between two requests is returned at once, and the small index passes no ?cas=', async () => {
  await api.putKey('config/late/a', 'old');
  const { index } = await readSettings(url, 'config/late/');
  expect((await api.put(`/v1/kv/config/late/a?cas=${index}`, 'lost')).text).toBe('false');
  await api.putKey('config/late/a', 'new');
  expect((await readSettings(url, 'config/late/', `&index=${index}`)).values).toEqual(['new']);
});

test('other clients, and other prefixes, get the real indexes', async () => {
  await api.putKey('config/other/a', 'x');
  await api.putKey('app/a', 'x');
  const named = await fetch(`${url}/v1/kv/config/other/?recurse=true`, {
    headers: { accept: 'application/json' },
  });
  expect(await named.json()).toMatchObject([{ ModifyIndex: (await api.key('config/other/a'))?.modifyIndex }]);
  expect((await api.key('config/other/a'))?.modifyIndex).toBeGreaterThan(2 ** 32);
  expect((await readSettings(url, 'app/')).index).toBeGreaterThan(2 ** 32);
});

test('a list above the limit is refused with its cause, and only for Micronaut', async () => {
  for (let n = 0; n < 8; n++) await api.putKey(`config/large/${n}`, 'x'.repeat(500_000));
  expect(await readSettings(url, 'config/large/')).toMatchObject({
    status: 500,
    body: expect.stringContaining('exceeds 4 MiB'),
  });
  expect((await api.keys('config/large/')).size).toBe(8);
});

test('a wait counts once against the rate limit', async () => {
  const limits = { request_limits: { mode: 'enforcing', read_rate: 1 } };
  const limited = await start({ grapevine, limits });
  await fetch(`${limited.url}/v1/kv/config/a`, { method: 'PUT', body: 'x' });
  let index = 0;
  await until(async () => (index = (await readSettings(limited.url, 'config/')).index) > 0);
  // Each second admits one read. If a wait took two, none would ever succeed.
  await until(
    async () => (await readSettings(limited.url, 'config/', `&index=${index}&wait=1ms`)).status === 200,
    20_000,
  );
  const burst = await Promise.all(
    Array.from({ length: 30 }, () => readSettings(limited.url, 'config/', `&index=${index}&wait=1ms`)),
  );
  expect(burst.map(({ status }) => status)).toContain(429);
});

test('the settings of another datacenter are watched in the same way', async () => {
  const other = await start({
    datacenter: 'dc2',
    retry_join_wan: [`127.0.0.1:${running[0]?.ports.serfWan}`],
  });
  const put = (body: string): Promise<Response> =>
    fetch(`${other.url}/v1/kv/config/far`, { method: 'PUT', body });
  await put('old');
  await until(async () => (await readSettings(url, 'config/', '&dc=dc2')).status === 200);
  const { index } = await readSettings(url, 'config/', '&dc=dc2');
  expect(index).toBeLessThan(2 ** 31);
  const watch = readSettings(url, 'config/', `&dc=dc2&index=${index}`);
  expect(await waits(watch)).toBe(true);
  await put('new');
  expect((await watch).values).toEqual(['new']);
});
