import { afterEach, expect, test } from '@jest/globals';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import { LocalConsul } from '../../../migration/hosts/local-consul.ts';
import { followsConsul, type SwapState } from '../../../migration/ports/swapped-server.ts';
import { systemClock } from '../../../src/io/host/clock.ts';
import type { Clock } from '../../../src/kernel/clock.ts';
import { FakePhases, LiveGateway, partContext, ruleOf, sourceSettings } from '../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';

const rulesIn = (phase: 'cutover' | 'final') => [ruleOf('kv', '', phase), ruleOf('catalog', '', phase)];

// A script turns Consul off as soon as `migrate finish` has returned, and then runs `swap -finish`, which needs `consul-off`.
describeRealConsul('a swapped server at the end of the migration', () => {
  let close = async (): Promise<void> => {};
  afterEach(() => close());

  async function open(clock: Partial<Clock>) {
    const consul = await startRealConsul();
    const gateway = Object.assign(new LiveGateway(), { clock: { ...systemClock, ...clock } });
    const phases = Object.assign(new FakePhases(...rulesIn('cutover')), {
      source: { id: 'dc1:test', timeline: 0, acl: 'off' },
    });
    const server = {
      state: 'swapped' as SwapState,
      machine: { hostname: 'server', address: '127.0.0.1' },
      registered: () => ({ services: [], checks: [] }),
      changing: <T>(change: () => Promise<T>) => change(),
      advance: (state: SwapState) => void (server.state = state),
      recordOwnership: () => {},
      recordUnneeded: () => {},
    };
    const settings = sourceSettings(consul.url, { awaitsRestart: () => followsConsul(server.state) });
    const proxy = new SourceProxy(gateway, settings);
    const local = new LocalConsul(partContext(gateway, phases, settings, {}, proxy), server);
    close = async () => {
      await local.stop();
      proxy.close();
      await consul.stop();
    };
    local.start();
    await until(() => local.status().isConsulServing);
    return { consul, local, phases, server };
  }

  test('stops following Consul with the last step, and does not wait for its next probe', async () => {
    const { phases, server } = await open({ sleep: (_, woken) => systemClock.sleep(3_600_000, woken) });
    expect(server.state).toBe('swapped');
    phases.set(...rulesIn('final'));
    await until(() => server.state === 'final');
  }, 90_000);

  test('no longer waits for the restart of a Consul that has ended just before the last step', async () => {
    // This clock stands still, so the wait for a restart never runs out.
    const { consul, local, phases, server } = await open({ monoMs: () => 0 });
    await consul.stop();
    await until(() => !local.status().isConsulServing);
    expect(server.state).toBe('swapped');
    phases.set(...rulesIn('final'));
    await until(() => server.state === 'consul-off');
  }, 90_000);
});
