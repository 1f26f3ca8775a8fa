import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { runCommand } from '../../support/agent-process.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { NewerConsul } from '../../support/newer-consul.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';

const faults = ['broken', [500, 'No cluster leader']] as const;

describeRealConsul('gates, while Consul fails some requests', () => {
  let consul: RealConsul;
  let front: NewerConsul;
  let fleet: FleetProcess;
  let gateway: FleetGateway;

  const step = (phase: string, more: object): Promise<StepReport> =>
    gateway.json<StepReport>('/v1/grapevine/migration/step', { kind: 'catalog', prefix: '', phase, ...more });
  const reachable = async (): Promise<string | undefined> =>
    (await step('cutover', { dryRun: true })).gates.find(({ name }) => name === 'source-reachable')?.state;

  beforeAll(async () => {
    consul = await startRealConsul();
    front = await new NewerConsul(consul.url, {}).open();
    fleet = await FleetProcess.start({ regions: ['eu'], config: { migration: { source: front.url } } });
    gateway = fleet.gateway('g1');
    for (const phase of ['mirror', 'dual', 'shadow', 'local-reads']) {
      const isMade = async (): Promise<boolean> =>
        (await step(phase, { override: true, reason: 'a test is short' })).result === 'done';
      await fleet.until(phase, isMade);
    }
  });
  afterEach(() => {
    front.fault = () => undefined;
  });
  afterAll(async () => {
    await fleet.close();
    await front.close();
    await consul.stop();
  });

  test.each([
    '/v1/agent/members',
    '/v1/catalog/node/',
    '/v1/catalog/datacenters',
    '/v1/internal/ui/services',
    '/v1/connect/intentions',
    '/v1/peerings',
    '/v1/config/service-defaults',
  ])('a cutover is blocked without a response to %s, but not if that is forbidden', async (failing) => {
    const states: (string | undefined)[] = [];
    for (const fault of [...faults, [403, 'Permission denied'] as const]) {
      front.fault = (path) => (path.startsWith(failing) ? fault : undefined);
      states.push(await reachable());
    }
    expect(states).toEqual(['red', 'red', 'green']);
  });

  test.each(faults.map((fault, n) => [fault, `app-${n}/`] as const))(
    '`migrate run` goes on after a request that fails with %j',
    async (fault, prefix) => {
      front.fault = (path) => (path.startsWith('/v1/kv/_gw/absent') ? fault : undefined);
      const onLine = (line: string): void => {
        if (line.includes('source-reachable')) front.fault = () => undefined;
      };
      const [program, ...first] = gatewayCommand();
      const args = [...first, 'migrate', 'run', prefix, '-to=mirror', `-http-addr=${gateway.agent.url}`];
      const { code, stdout, stderr } = await runCommand(program, args, { onLine });
      expect([code, stdout + stderr]).toEqual([
        0,
        expect.stringMatching(/waiting before mirror.*source-reachable.*passthrough -> mirror/s),
      ]);
    },
  );
});
