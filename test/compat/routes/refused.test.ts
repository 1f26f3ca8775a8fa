import { describe, expect, test } from '@jest/globals';
import { refusedRoutes } from '../../../compat/routes/refused.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import { ask } from '../../support/ask.ts';
import { StateFixture } from '../../support/state.ts';

describe('refused endpoints', () => {
  test.each([
    ['GET', '/v1/config/service-defaults', 200, '[]'],
    ['GET', '/v1/config/service-defaults/web', 404, 'Config entry not found for "service-defaults" / "web"'],
    ['GET', '/v1/config/foo', 500, 'invalid config entry kind: foo'],
    ['DELETE', '/v1/config/service-defaults', 404, 'Must provide both a kind and name to delete'],
    ['DELETE', '/v1/config/service-defaults/web', 200, '{}'],
    ['GET', '/v1/connect/ca/roots', 500, 'Connect must be enabled in order to use this endpoint'],
    ['GET', '/v1/discovery-chain/', 400, 'Bad request: Missing chain name'],
    ['GET', '/v1/connect/intentions', 200, '[]'],
    ['GET', '/v1/connect/intentions/check?source=a&destination=b', 200, '{"Allowed":true}'],
    ['GET', '/v1/connect/intentions/check?source=a', 500, "required query parameter 'destination' not set"],
    ['GET', '/v1/connect/intentions/match?by=source&name=x', 200, '{"x":null}'],
    ['GET', '/v1/internal/federation-states/mesh-gateways', 200, '{}'],
  ] as const)('%s %s answers %d', async (method, url, status, body) => {
    expect(await ask(new StateFixture(), method, url)).toMatchObject({ status, body });
  });

  test('no connection is reported as allowed where an intention of a migrated Consul, or the default policy, may deny it', async () => {
    const url = '/v1/connect/intentions/check?source=a&destination=b';
    const denying = new StateFixture({ acl: { isOn: true, defaultPolicy: 'deny' } as never });
    expect(await ask(denying, 'GET', url)).toMatchObject({ status: 200, body: '{"Allowed":false}' });
    const migrated = new StateFixture();
    migrated.step({ kind: 'migration-source', source: { id: 'dc1-0123456789abcdef', timeline: 0 } });
    expect(await ask(migrated, 'GET', url)).toMatchObject({ status: 501 });
  });

  test('every write to a refused endpoint gets an error of one line', async () => {
    const fixture = new StateFixture();
    for (const route of refusedRoutes) {
      for (const method of ['PUT', 'POST'] as const) {
        if (route.methods[method] === undefined) continue;
        const { status, body } = await ask(
          fixture,
          method,
          `${route.path}${route.path.endsWith('/') ? 'x' : ''}`,
          {},
        );
        expect([route.path, status >= 400]).toEqual([route.path, true]);
        expect(body.trimEnd()).not.toContain('\n');
      }
    }
  });

  test('the route table has every endpoint once, with a note if it differs from Consul', () => {
    const paths = routeTable.map(({ path }) => path);
    expect(new Set(paths).size).toBe(paths.length);
    for (const { path, state, note } of routeTable) {
      if (state === 'same' && note === undefined) continue;
      expect([path, note]).toEqual([path, expect.stringMatching(/^[A-Z`].{10,198}\.$/)]);
    }
  });
});
