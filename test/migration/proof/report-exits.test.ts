import { afterAll, expect, test } from '@jest/globals';
import { compareReports } from '../../../migration/report/diff.ts';
import type { Report } from '../../../migration/report/model.ts';
import { comparisonText } from '../../../migration/report/report-text.ts';
import { total } from '../../../migration/report/responses.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { ask } from '../../compat/dns/dns-client.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';

const base = '/v1/grapevine/migration';

async function call({ url }: Pick<AgentProcess, 'url'>, path: string, body?: unknown): Promise<string> {
  return (
    await fetch(url + path, body === undefined ? {} : { method: 'PUT', body: JSON.stringify(body) })
  ).text();
}

describeRealConsul('the report of a gateway with a light agent', () => {
  const started: Pick<AgentProcess, 'stop'>[] = [];
  afterAll(async () => {
    for (const each of started.toReversed()) await each.stop();
  }, 60_000);

  test('counts each response once, compares DNS, leaves the UI out, and learns what failed while the gateway was dead', async () => {
    const consul = await startRealConsul();
    started.push(consul);
    await call(consul, '/v1/catalog/register', {
      Node: 'n1',
      Address: '127.0.0.9',
      Service: { Service: 'web' },
    });
    const gateway = await startGateway({
      config: { migration: { source: consul.url, shadow: { percent: 100 } } },
    });
    started.push(gateway);
    const host = await startLightAgent([gateway.url]);
    started.push(host);
    for (const phase of ['mirror', 'dual', 'shadow'])
      await eventually(
        async () =>
          /"result":\s*"(done|waiting)"/.test(
            await call(gateway, `${base}/step`, { kind: 'catalog', prefix: '', phase }),
          ),
        60_000,
      );
    const report = async (): Promise<Report> => JSON.parse(await call(gateway, `${base}/report`)) as Report;
    const counted = async (what: string): Promise<number> =>
      total(
        ((await report()).responses ?? []).filter(({ kind, outcome, by }) =>
          `${kind} ${outcome} ${by}`.startsWith(what),
        ),
      );

    await ask({ port: gateway.ports.dns, name: 'web.service.consul', type: 'A' });
    await ask({ port: gateway.ports.dns, name: 'n1.node.consul', type: 'A' });
    await eventually(
      async () =>
        ((await report()).endpoints ?? []).filter(
          ({ endpoint, matched, ignored = 0 }) =>
            ['health-service', 'catalog-node'].includes(endpoint) && matched + ignored > 0,
        ).length === 2,
    );
    await call(host, '/v1/kv/a');
    await call(gateway, '/v1/kv/a', 'x'.repeat(530_000)).catch(() => undefined);
    await (await fetch(`${gateway.url}/v1/kv/a`, { headers: { 'X-Grapevine-UI': '1' } })).text();
    await ask({ port: host.ports.dns, name: 'web.service.consul', type: 'A' });
    await eventually(async () => (await counted('dns ok agent')) === 1);
    expect(
      await Promise.all(
        ['dns ok gateway', 'kv-read', 'kv-read 404 consul', 'kv-write 413 gateway'].map(counted),
      ),
    ).toEqual([2, 1, 1, 1]);

    await call(host, '/v1/health/service/typo');
    await call(host, '/v1/health/service/web?tag=none');
    await call(host, '/v1/session/renew/00000000-0000-4000-8000-000000000001', {});
    const { subjects } = await report();
    const revealed = JSON.parse(await call(gateway, `${base}/report?reveal=true`)) as Report;
    expect(revealed.subjects?.rows.find(({ name }) => name === host.nodeName)?.counts).toMatchObject({
      'kv-read:404': 1,
      'dns:ok': 1,
      'catalog-read:empty': 2,
      'session:lost': 1,
    });
    expect(subjects?.rows).toContainEqual({
      type: 'service',
      id: expect.any(String),
      counts: { 'catalog-read:unregistered': 1 },
      details: { 'catalog-read:empty/never': 1 },
      seen: {
        'catalog-read:never': expect.objectContaining({ example: 'GET /v1/health/service, service …' }),
      },
    });
    expect(JSON.stringify(revealed)).toContain('"typo"');

    const before = await report();
    expect(before.coverage.hosts).toEqual({ swapped: 1, direct: 0 });
    await gateway.kill();
    await Promise.all([1, 2, 3].map(() => call(host, '/v1/session/list')));
    await gateway.restart();
    await eventually(async () => (await counted('session 500 agent')) >= 3, 60_000);
    // A lone gateway that is killed before it has saved begins its window anew. In a fleet the others keep the window.
    const after = await report();
    const run = { ...after.run, startedAt: before.run.finishedAt };
    const text = comparisonText(compareReports(before, { ...after, run }, defaultThresholds));
    expect(text).toMatch(/WORSE +Session requests: .* got 500 from a light agent/);
    expect(text).toContain(`restarted or unreachable (${gateway.nodeName})`);
  }, 180_000);
});
