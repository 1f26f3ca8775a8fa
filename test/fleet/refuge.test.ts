import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { homeRegionHeader } from '../../compat/wire/http.ts';
import type { AgentProcess } from '../support/agent-process.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';

// A host of eu that uses a gateway in us, because none in eu can serve it.

const eu = ['g1', 'g2', 'g3'];
let fleet: FleetProcess;
let host: AgentProcess | undefined;

async function send(url: string, path: string, init?: RequestInit): Promise<string> {
  const response = await fetch(`${url}/v1/${path}`, init);
  return `${response.status} ${await response.text()}`;
}

const put = (path: string, body: string): Promise<string> =>
  send(fleet.gateway('g1').agent.url, path, { method: 'PUT', body });

beforeAll(async () => {
  fleet = await FleetProcess.start({
    detectsFailures: true,
    regions: ['eu', 'eu', 'eu', 'us'],
    links: { delayMs: (a, b) => (a === b ? 0 : 100) },
    config: { performance: { rpc_hold_timeout: '3s' } },
  });
  await put('grapevine/groups/create', JSON.stringify({ Name: 'eu', Servers: eu }));
  await put('grapevine/zones/delegate', JSON.stringify({ Prefix: 'app/', Gateway: 'eu' }));
  await fleet.untilOwner('app/', 'group eu');
  await fleet.until('eu writes', async () => (await put('kv/app/colour', 'red')) === '200 true');
});
afterAll(async () => {
  await host?.stop();
  await fleet?.close();
});

test('its default reads show every write that its own region has acknowledged', async () => {
  const headers = { [homeRegionHeader]: 'eu' };
  for (const colour of ['green', 'blue', 'red']) {
    expect(await put('kv/app/colour', colour)).toBe('200 true');
    expect(await send(fleet.gateway('g4').agent.url, 'kv/app/colour?raw', { headers })).toBe(`200 ${colour}`);
  }
});

test('while its region is down, those reads are refused, and stale reads and the catalog go on', async () => {
  const seeds = fleet.gateways.map(({ agent }) => agent.url);
  host = await startLightAgent(seeds, { config: { grapevine: { gateways: seeds, region: 'eu' } } });
  const { url } = host;
  expect(await send(url, 'kv/app/colour?raw')).toBe('200 red');
  await Promise.all(eu.map((name) => fleet.gateway(name).kill()));
  await fleet.until(
    'the host uses us',
    async () => (await send(url, 'kv/app/colour?raw&stale')) === '200 red',
  );
  expect(await send(url, 'kv/app/colour?raw')).toMatch(/^500 No cluster leader/);
  expect(await send(url, 'catalog/services')).toMatch(/^200 /);
  expect(await send(fleet.gateway('g4').agent.url, 'kv/app/colour?raw')).toBe('200 red');
});
