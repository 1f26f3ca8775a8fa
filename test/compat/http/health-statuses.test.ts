import { expect, test } from '@jest/globals';
import { agentHealthRoutes } from '../../../compat/routes/agent/health.ts';
import { operatorRoutes } from '../../../compat/routes/operator/operator.ts';
import { failure } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import { until } from '../../support/until.ts';
import { HttpFixture } from './http-fixture.ts';

test.each([
  ['/v1/agent/health/service/id/', 429, 'ok'],
  ['/v1/agent/health/service/name/', 503, 'ok'],
  ['/v1/agent/health/service/name/', 500, '500'],
  ['/v1/operator/autopilot/health', 429, 'ok'],
  ['/v1/operator/raft/configuration', 429, '429'],
])('at %s the report counts the status %i as %s', async (path, status, outcome) => {
  const { statusShowsHealth } = must(
    [...agentHealthRoutes, ...operatorRoutes].find((each) => each.path === path),
  );
  const counted: string[] = [];
  const gateway = await new HttpFixture({
    routes: [
      {
        path,
        methods: { GET: () => failure(status, '') },
        common: 'none',
        state: 'same',
        ...(statusShowsHealth && { statusShowsHealth }),
      },
    ],
    dispatcher: { responses: () => ({ add: (each) => void counted.push(each.outcome) }) },
  }).open();
  await gateway.request(path);
  await until(() => counted.length > 0);
  await gateway.close();
  expect(counted).toEqual([outcome]);
});
