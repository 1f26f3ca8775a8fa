import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { releases } from '../support/released.ts';
import { type AgentProcess, startAgent } from '../support/agent-process.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';
import { eventually } from '../support/reference/fleet.ts';

// The folder `group` of a release has the data directories of a group of three with ACLs and of a light agent, and what they responded.

interface Answers {
  readonly keys: readonly [
    key: string,
    value: string,
    flags: number,
    session: string | null,
    lockIndex: number,
  ][];
  readonly sessions: readonly [id: string, name: string, behavior: string][];
  readonly tokens: readonly [accessor: string, secret: string][];
}
const root = '11111111-aaaa-bbbb-cccc-222222222222';
const appToken = '22222222-aaaa-bbbb-cccc-222222222222';
const acl = { enabled: true, default_policy: 'deny', tokens: { agent: root } };

describe.each(releases.slice(2))('what a group and a light agent of %s stored', (commit) => {
  const stored = join(import.meta.dirname, commit, 'group');
  const answers = JSON.parse(readFileSync(join(stored, 'answers.json'), 'utf8')) as Answers;
  const place = mkdtempSync(join(tmpdir(), 'grapevine-test-released-'));
  const agents: AgentProcess[] = [];
  const clients: FleetClient[] = [];
  let host: FleetClient;
  let app: FleetClient;

  function startServer(name: string): Promise<AgentProcess> {
    const [command, ...before] = gatewayCommand();
    return startAgent(
      {
        command,
        namePrefix: name,
        startMsMax: 90_000,
        args: (file) => [...before, 'agent', '-server', '-bootstrap-expect=3', `-config-file=${file}`],
        isServing: (url, signal) => fetch(url, { signal }).then(Boolean),
        config: ({ ports, dataDir }) => ({
          acl,
          node_name: name,
          data_dir: dataDir,
          bind_addr: '127.0.0.1',
          retry_join: agents.map((other) => `127.0.0.1:${other.ports.serfLan}`),
          retry_interval: '1s',
          ports: {
            http: ports.http,
            dns: ports.dns,
            server: ports.server,
            serf_lan: ports.serfLan,
            serf_wan: -1,
          },
        }),
      },
      { dataDir: join(place, name) },
    );
  }

  beforeAll(async () => {
    cpSync(stored, place, { recursive: true });
    for (const name of ['s0', 's1', 's2']) agents.push(await startServer(name));
    const urls = agents.map(({ url }) => url);
    const light = await startLightAgent(urls, {
      dataDir: join(place, 'host'),
      config: { node_name: 'host', acl },
    });
    agents.push(light);
    clients.push(...agents.map(({ url }) => new FleetClient(url, { token: root })));
    host = new FleetClient(light.url, { token: root });
    app = new FleetClient(light.url, { token: appToken });
    for (const client of clients)
      await eventually(async () => (await client.key('app/k1', 'consistent')) !== undefined);
  });
  afterAll(async () => {
    for (const client of [...clients, host, app]) client?.close();
    await Promise.all(agents.map((agent) => agent.kill().then(() => agent.stop())));
    rmSync(place, { recursive: true, force: true });
  });

  test('has all keys with their lock, at every server and at the host', async () => {
    for (const client of clients) {
      const entries = await client.json<Record<string, unknown>[]>('/v1/kv/app/?recurse');
      const rows = entries.map((entry) =>
        ['Key', 'Value', 'Flags', 'Session', 'LockIndex'].map((field) => entry[field] ?? null),
      );
      expect(rows).toEqual(answers.keys);
    }
  });

  test('has its sessions, tokens, prepared query and services', async () => {
    const sessions = await host.json<{ ID: string; Name: string; Behavior: string }[]>('/v1/session/list');
    expect(sessions.map(({ ID, Name, Behavior }) => [ID, Name, Behavior])).toEqual(answers.sessions);
    for (const [AccessorID, SecretID] of answers.tokens)
      expect(await host.json(`/v1/acl/token/${AccessorID}`)).toMatchObject({ SecretID });
    expect(await host.json('/v1/query')).toMatchObject([{ Name: 'web-near' }]);
    expect(await host.json('/v1/catalog/services')).toMatchObject({ db: ['a'], web: ['x'] });
    expect(await host.json('/v1/agent/services')).toMatchObject({ web1: { Port: 80, Tags: ['x'] } });
  });

  test("is written on, and still keeps the application's token to its keys", async () => {
    expect([...(await app.keys('app/')).keys()].every((key) => key.startsWith('app/k1'))).toBe(true);
    expect((await app.put('/v1/kv/app/k2', 'denied')).status).toBe(403);
    await host.putKey('app/k1', 'newer');
    expect((await app.key('app/k1'))?.value).toBe('newer');
  });
});
