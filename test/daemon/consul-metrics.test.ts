import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { consulTexts } from '../../compat/agent/metric-texts/consul.ts';
import type { AgentProcess } from '../support/agent-process.ts';
import { TestAuthority } from '../support/certificates.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { startGateway } from '../support/gateway-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';
import { consulIsAtLeast, describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { until } from '../support/until.ts';

const telemetry = { prometheus_retention_time: '1h', disable_hostname: true };
const root = randomUUID();

const promName = (name: string): string => `consul_${name.replaceAll(/\W/g, '_')}`;

/** The type of a metric, and the names of the labels of its series that have a value. Undefined: it has no series. */
function shapeOf(text: string, name: string): string | undefined {
  const rows = [...text.matchAll(new RegExp(`^${name}(?:\\{(.*)\\})? (\\S+)$`, 'gm'))];
  if (rows.length === 0) return undefined;
  const labels = rows.flatMap(([, all = '']) => all.match(/\w+(?==")/g) ?? []);
  return [new RegExp(`^# TYPE ${name} (\\w+)`, 'm').exec(text)?.[1], ...new Set(labels.toSorted())].join(' ');
}

const valueOf = (text: string, series: string): number =>
  Number(
    text
      .split('\n')
      .find((line) => line.startsWith(`${series} `))
      ?.slice(series.length),
  );

async function scrape({ url }: AgentProcess): Promise<string> {
  const headers = { 'X-Consul-Token': root };
  return (await fetch(`${url}/v1/agent/metrics?format=prometheus`, { headers })).text();
}

/** Causes the metrics that need a request. */
async function use(client: FleetClient): Promise<void> {
  await until(async () => (await client.put('/v1/kv/a', 'x')).text === 'true');
  await client.json('/v1/txn', [{ KV: { Verb: 'set', Key: 'b', Value: 'eA==' } }]);
  const { ID } = await client.json<{ ID: string }>('/v1/session/create', { TTL: '600s', Checks: [] });
  await client.put(`/v1/session/renew/${ID}`);
  await client.json('/v1/catalog/register', { Node: 'other', Address: '192.0.2.1' });
  await client.json('/v1/catalog/deregister', { Node: 'other' });
  await client.ask('POST', '/v1/query', '{"Name":"q","Service":{"Service":"web"}}');
  await client.json('/v1/acl/policy', { Name: 'p' });
  await client.json('/v1/acl/role', { Name: 'r' });
  await client.json('/v1/acl/token', {});
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const Config = { JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })] };
  await client.json('/v1/acl/auth-method', { Name: 'm', Type: 'jwt', Config });
  await client.json('/v1/acl/binding-rule', { AuthMethod: 'm', BindType: 'service', BindName: 's' });
  await client.get('/v1/kv/a?index=1&wait=1ms');
}

describeRealConsul("the metrics with Consul's names", () => {
  let authority: TestAuthority;
  let collector: Socket;
  const shown = { consul: '', gateway: '' };
  const names = Object.keys(consulTexts).map(promName);
  /** Consul 1.8 does not show these here. */
  const newer = ['agent.tls.cert.expiry', 'acl.blocked.check.registration'].map(promName);
  const compared = (): readonly string[] =>
    names.filter((name) => consulIsAtLeast('1.21') || !newer.includes(name));

  async function metricsOf(start: typeof startGateway, awaited: readonly string[]): Promise<string> {
    const { certFile, keyFile } = authority.issue('agent');
    const agent = await start({
      config: {
        // A collector makes a gateway measure its garbage collection.
        telemetry: { ...telemetry, statsd_address: `127.0.0.1:${collector.address().port}` },
        acl: { enabled: true, default_policy: 'deny', tokens: { master: root, agent: root, default: root } },
        ...{
          ca_file: authority.caFile,
          cert_file: certFile,
          key_file: keyFile,
          enable_agent_tls_for_checks: true,
        },
        services: [{ name: 'blocked', token: '00000000-0000-0000-0000-000000000002', check: { ttl: '1h' } }],
      },
    });
    const client = new FleetClient(agent.url, { token: root });
    try {
      await use(client);
      const isWhole = (text: string): boolean => awaited.every((name) => shapeOf(text, name) !== undefined);
      // The tests say what is missing.
      await until(async () => isWhole(await scrape(agent)), 20_000).catch(() => undefined);
      return await scrape(agent);
    } finally {
      client.close();
      await agent.stop();
    }
  }

  beforeAll(async () => {
    authority = new TestAuthority();
    collector = createSocket('udp4').bind(0, '127.0.0.1');
    await once(collector, 'listening');
    [shown.consul, shown.gateway] = await Promise.all([
      metricsOf(startRealConsul, compared()),
      metricsOf(startGateway, names),
    ]);
  });
  afterAll(() => {
    authority.remove();
    collector.close();
  });

  test("each one that the manual promises has the type and the labels of a real Consul's", () => {
    const shapes = (text: string, missing: string) =>
      Object.fromEntries(compared().map((name) => [name, shapeOf(text, name) ?? missing]));
    expect(shapes(shown.gateway, 'not at the gateway')).toEqual(shapes(shown.consul, 'not at Consul'));
  });

  test('requests and renewals have the series _count and _sum of a real Consul, beside their counters', () => {
    const ofRequest = '{method="PUT",path="v1_txn"}';
    for (const text of consulIsAtLeast('1.9') ? [shown.gateway, shown.consul] : [shown.gateway]) {
      expect(valueOf(text, `consul_api_http_count${ofRequest}`)).toBe(1);
      expect(valueOf(text, `consul_api_http_sum${ofRequest}`)).toBeGreaterThan(0.05);
      expect(valueOf(text, 'consul_session_renew_count')).toBe(1);
      expect(valueOf(text, 'consul_session_renew_sum')).toBeGreaterThan(0);
    }
    expect(valueOf(shown.gateway, `consul_api_http${ofRequest}`)).toBe(1);
    expect(valueOf(shown.gateway, 'consul_session_renew')).toBe(1);
  });
});

test('a light agent times the requests that it serves itself', async () => {
  const gateway = await startGateway();
  const host = await startLightAgent([gateway.url], { config: { telemetry } });
  try {
    for (const path of ['agent/checks', 'kv/a']) await (await fetch(`${host.url}/v1/${path}`)).text();
    const text = await scrape(host);
    expect(valueOf(text, 'consul_api_http_count{method="GET",path="v1_agent_checks"}')).toBe(1);
    expect(text).not.toContain('path=""');
  } finally {
    await Promise.all([host.stop(), gateway.stop()]);
  }
});
