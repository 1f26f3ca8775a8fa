import { afterAll, expect, test } from '@jest/globals';
import { FleetClient } from '../../support/fleet-client.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { LoneServer } from '../in-place/lone-server.ts';

describeRealConsul("a session that depends on a check whose result Consul's restart forgets", () => {
  const server = new LoneServer();
  afterAll(() => server.stop());

  test('is named before `-take-ports`, whichever field names the check', async () => {
    await server.start({});
    const api = new FleetClient(server.url);
    const Check = { TCP: new URL(server.url).host, Interval: '1s' };
    await api.put('/v1/agent/service/register', JSON.stringify({ Name: 'db', Check }));
    const fields = {
      Checks: ['serfHealth', 'service:db'],
      NodeChecks: ['service:db'],
      ServiceChecks: [{ ID: 'service:db' }],
    };
    for (const [Name, checks] of Object.entries(fields)) {
      const body = JSON.stringify({ Name, [Name]: checks });
      await eventually(async () => (await api.put('/v1/session/create', body)).status === 200);
    }
    await api.json('/v1/session/create', { Name: 'plain' });
    api.close();
    await server.run('migrate', 'init');
    await server.restartGateway();
    const named = (await server.dryRun()).stderr.matchAll(/session "(\w+)" ends with its locks/g);
    expect([...named].map(([, name]) => name ?? '').toSorted()).toEqual(Object.keys(fields));
  });
});
