import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { RouteContext } from '../../../compat/routes/context.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import { jsonValuesMax } from '../../../compat/wire/json-size.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';

jest.setTimeout(180_000);

const root = 'root';
const mebibyte = 1024 * 1024;
const limits = { limits: { kvValueBytesMax: mebibyte / 2, txnBytesMax: mebibyte / 2 } } as RouteContext;
const heap = (mebibytes: number) => ({ NODE_OPTIONS: `--max-old-space-size=${mebibytes}` });

/** Every list that some endpoint decodes. */
const lists = ['Checks', 'Records', 'Tokens', 'Policies', 'IDs', 'Keys', 'keys', 'skip', 'services'];

/** Each is malformed for every endpoint, and has at most so many bytes. */
const bodies: Readonly<Record<string, (bytes: number) => string>> = {
  'as many objects as fit': (bytes) => `{"state":{"services":[${'{},'.repeat(bytes / 3 - 10)}{}]}}`,
  'as many objects as are parsed': (bytes) => {
    const list = `[${'{},'.repeat(Math.min(jsonValuesMax / 2, bytes / 4) / (lists.length + 1) - 10)}{}]`;
    const fields = [...lists.map((name) => `"${name}":${list}`), `"state":{"services":${list}}`].join(',');
    return `{${fields},"Name":1,"Node":1,"Token":1,"Status":1,"Key":1}`;
  },
};

/** These take any bytes, or ignore their body. */
const takesNoJson =
  /^\/v1\/(kv\/|event\/fire\/|session\/(renew|destroy)|acl\/(logout|bootstrap|destroy)|agent\/(leave|reload|join|force-leave|maintenance|(check|service)\/(deregister|maintenance|pass|warn|fail)))/;

const routes = routeTable
  .filter(
    ({ path, state, streamsBody }) =>
      !takesNoJson.test(path) && state !== 'refused' && state !== 'later' && streamsBody !== true,
  )
  .flatMap((route) =>
    (['PUT', 'POST'] as const)
      .filter((method) => method in route.methods)
      .map((method) => ({
        method,
        path: route.path.replace(/\/$/, '/x'),
        bytes: route.bodyBytesMax?.(limits) ?? 16 * mebibyte,
      })),
  );

describe('a gateway with a heap of 256 MiB and a light agent with 128 MiB', () => {
  let gatewayProcess: AgentProcess;
  let agentProcess: AgentProcess;
  let gateway: FleetClient;
  let agent: FleetClient;

  beforeAll(async () => {
    const acl = { enabled: true, tokens: { initial_management: root, agent: root } };
    gatewayProcess = await startGateway({ config: { acl }, env: heap(256) });
    agentProcess = await startLightAgent([gatewayProcess.url], { config: { acl }, env: heap(128) });
    gateway = new FleetClient(gatewayProcess.url, { token: root });
    agent = new FleetClient(agentProcess.url, { token: root });
  });
  afterAll(async () => {
    gateway?.close();
    agent?.close();
    await agentProcess?.stop();
    await gatewayProcess?.stop();
  });

  async function expectBothToServe(): Promise<void> {
    await agent.putKey('alive', 'yes');
    expect((await gateway.key('alive'))?.value).toBe('yes');
  }

  test.each(Object.entries(bodies))('refuse %s at every endpoint', async (_, make) => {
    const made = new Map(
      [...new Set(routes.map(({ bytes }) => bytes))].map((bytes) => [bytes, Buffer.from(make(bytes))]),
    );
    const accepted: string[] = [];
    for (const { method, path, bytes } of routes) {
      for (const client of path.startsWith('/v1/agent/') ? [gateway, agent] : [gateway]) {
        const { status, text } = await client.ask(method, path, made.get(bytes));
        // Consul refuses some bodies with 500.
        if (status < 400 || text.length > 10_000 || /stack|internal error/i.test(text))
          accepted.push(`${path}: ${status} ${text.slice(0, 80)}`);
      }
    }
    expect(accepted).toEqual([]);
    await expectBothToServe();
  });

  test('refuse a long text beside an integer above 2^53', async () => {
    const body = `{"Name":1${'0'.repeat(18)},"x":"`.padEnd(16 * mebibyte - 2, 'x') + '"}';
    for (const client of [gateway, agent])
      expect((await client.put('/v1/agent/service/register', body)).status).toBe(400);
  });

  test('go on when many large bodies come at once without a token', async () => {
    const body = JSON.stringify({ id: '', token: 't'.repeat(4_000_000), changes: {} });
    const answers = await Promise.all(
      Array.from({ length: 80 }, () => gateway.put('/v1/grapevine/agents/heartbeat', body)),
    );
    expect(answers.filter(({ status }) => status !== 400 && status !== 429)).toEqual([]);
    expect((await gateway.put('/v1/grapevine/agents/heartbeat', body)).status).toBe(400);
    await expectBothToServe();
  });

  test('keep no long tokens and URLs', async () => {
    const long = 'x'.repeat(900_000);
    for (let n = 0; n < 160; n++) {
      expect(
        (
          await agent.get(
            `/v1/agent/self?token=${n}${n % 8 === 0 ? long : `-unknown-token-of-36-characters&a=${long}`}`,
          )
        ).status,
      ).toBe(403);
      expect((await gateway.get(`/v1/kv/${n}${long}`)).status).toBe(404);
    }
    await expectBothToServe();
  });

  test('refuse policies and filters that nest too deeply with 400', async () => {
    const deep = [
      'a {'.repeat(50_000),
      `a = ${'['.repeat(4_000_000)}`,
      '{"a":'.repeat(50_000),
      `{"a":${'['.repeat(50_000)}`,
      'a '.repeat(50_000) + '{}',
      `a = "${'x'.repeat(16_000_000)}`,
    ];
    for (const Rules of deep)
      expect((await gateway.put('/v1/acl/policy', JSON.stringify({ Name: 'deep', Rules }))).status).toBe(400);
    for (const path of ['/v1/catalog/nodes', '/v1/agent/checks', '/v1/agent/services'])
      for (const filter of ['('.repeat(8000), 'not+'.repeat(2000), '('.repeat(100_000)])
        expect((await agent.get(`${path}?filter=${filter}`)).status).toBe(400);
    await expectBothToServe();
  });
});
