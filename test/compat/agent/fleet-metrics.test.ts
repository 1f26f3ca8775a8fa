import { expect, jest, test } from '@jest/globals';
import { addFleetMetrics } from '../../../compat/agent/fleet-metrics.ts';
import { Metrics } from '../../../compat/agent/metrics.ts';
import { StateFixture } from '../../support/state.ts';

test('the counters of the fleet are read once for all metrics, and anew the next time', async () => {
  const { fleet } = new StateFixture().context.agent;
  const metrics = new Metrics({ prefix: 'consul', prometheusRetentionMs: 0, wallMs: () => 0 });
  addFleetMetrics(metrics, fleet);
  const before = fleet.counters();
  const counters = jest.spyOn(fleet, 'counters');
  for (const conflicts of [1, 2]) {
    await Promise.resolve();
    counters.mockReturnValue({ ...before, conflicts });
    expect(metrics.text()).toContain(`grapevine.conflicts': ${conflicts}.000`);
    expect(counters).toHaveBeenCalledTimes(conflicts);
  }
});

test('a gauge follows the links that are down', () => {
  const { fleet } = new StateFixture().context.agent;
  const metrics = new Metrics({ prefix: 'consul', prometheusRetentionMs: 0, wallMs: () => 0 });
  addFleetMetrics(metrics, fleet);
  for (const names of [['b', 'c'], []]) {
    Object.assign(fleet, { linksDown: () => names });
    expect(metrics.text()).toContain(`grapevine.links_down': ${names.length}.000`);
  }
});
