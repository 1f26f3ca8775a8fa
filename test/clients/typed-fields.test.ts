import { beforeAll, expect, test } from '@jest/globals';
import { consulIsAtLeast, describeRealConsul } from '../support/real-consul.ts';
import { until } from '../support/until.ts';
import { bodyOf, httpClient } from './support/http.ts';
import { serverUnderTest } from './support/servers.ts';

// These responses describe a program or its machine, so conformance tests ignore their values. Clients in .NET, Java and Rust
// still decode each field into a type.

/** Go renders a missing list or struct as null, so that fits everything. */
function typeOf(value: unknown): string | undefined {
  if (value === null) return undefined;
  if (typeof value !== 'string') return Array.isArray(value) ? 'list' : typeof value;
  if (/^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-][\d:]+)$/.test(value)) return 'time';
  return /^([\d.]+([nµm]?s|m|h))+$/.test(value) ? 'duration' : 'string';
}

function differences(consul: unknown, own: unknown, path: string, needsAll: boolean): readonly string[] {
  const [wanted, found] = [typeOf(consul), typeOf(own)];
  if (own === undefined) return needsAll ? [`${path} is missing`] : [];
  if (wanted === undefined || found === undefined) return [];
  if (wanted !== found) return [`${path} is ${JSON.stringify(own)}, and no ${wanted}`];
  if (typeof consul !== 'object') return [];
  const fields = Array.isArray(consul) ? Object.entries(consul.slice(0, 1)) : Object.entries(consul ?? {});
  return fields.flatMap(([name, value]) =>
    differences(value, (own as Record<string, unknown>)[name], `${path}.${name}`, needsAll),
  );
}

describeRealConsul('the fields that describe an agent', () => {
  const [consul, gateway] = [httpClient(serverUnderTest('Consul')), httpClient(serverUnderTest('gateway'))];
  const compare = async (path: string, needsAll: boolean): Promise<readonly string[]> =>
    differences(
      bodyOf(await consul.get(`/v1/${path}`)),
      bodyOf(await gateway.get(`/v1/${path}`)),
      path,
      needsAll,
    );

  // Consul responds with 429 and without servers until the first round of its autopilot.
  beforeAll(() => until(async () => (await consul.get('/v1/operator/autopilot/health')).status === 200));

  test.each([
    'agent/self',
    'agent/members',
    'agent/metrics',
    'operator/raft/configuration',
    'operator/autopilot/health',
    'operator/autopilot/configuration',
    'coordinate/datacenters',
    'internal/ui/nodes',
    'internal/ui/services',
  ])("of %s have Consul's types", async (path) => {
    expect(await compare(path, false)).toEqual([]);
  });

  test("of agent/host are all there, with Consul's types", async () => {
    // Older versions spell some of them differently.
    expect(await compare('agent/host', consulIsAtLeast('1.21'))).toEqual([]);
    expect(bodyOf(await gateway.get('/v1/agent/host'))).toHaveProperty('CPU.0.vendorId', expect.any(String));
  });

  test('have a time as the BuildDate', async () => {
    const { Config } = bodyOf(await gateway.get('/v1/agent/self')) as { Config: { BuildDate: string } };
    const { BuildDate } = bodyOf(await gateway.get('/v1/agent/version')) as { BuildDate: string };
    expect([typeOf(Config.BuildDate), typeOf(BuildDate)]).toEqual(['time', 'time']);
  });
});
