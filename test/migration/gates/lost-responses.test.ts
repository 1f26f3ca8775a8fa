import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { TakeOverCheck } from '../../../migration/gates/take-over-check.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { runCommand } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { NewerConsul } from '../../support/newer-consul.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { mostGates } from '../../support/skips.ts';

const faults = ['broken', [500, 'No cluster leader'], [502, 'Bad Gateway']] as const;

describeRealConsul('gates, while Consul fails some requests', () => {
  let consul: RealConsul;
  let front: NewerConsul;
  let fleet: FleetProcess;
  let gateway: FleetGateway;

  const step = (phase: string, more: object): Promise<StepReport> =>
    gateway.json<StepReport>('/v1/grapevine/migration/step', { kind: 'catalog', prefix: '', phase, ...more });
  const reachable = async (): Promise<string | undefined> =>
    (await step('cutover', { dryRun: true })).gates.find(({ name }) => name === 'source-reachable')?.state;

  async function toLocalReads(subject: object): Promise<void> {
    for (const phase of ['mirror', 'dual', 'shadow', 'local-reads']) {
      const isMade = async (): Promise<boolean> =>
        (await step(phase, { ...subject, skip: mostGates, reason: 'a test is short' })).result === 'done';
      await fleet.until(phase, isMade);
    }
  }

  beforeAll(async () => {
    consul = await startRealConsul();
    front = await new NewerConsul(consul.url, {}).open();
    fleet = await FleetProcess.start({ regions: ['eu'], config: { migration: { source: front.url } } });
    gateway = fleet.gateway('g1');
    await toLocalReads({});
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
    expect(states).toEqual(['red', 'red', 'red', 'green']);
  });

  test.each([
    [503, 'connection error: desc = "error reading server preface: EOF"'],
    [503, 'write tcp 127.0.0.1:59015->127.0.0.1:8300: write: broken pipe'],
    [503, 'error reading from server: EOF'],
    [500, 'rpc error: code = Unavailable desc = connection error'],
  ] as const)('only a failure of the peerings alone points to verify_outgoing: %d %s', async (...fault) => {
    const isAdvised: boolean[] = [];
    for (const failing of [/peerings/, /intentions/, /peerings|config\//]) {
      front.fault = (path) => (failing.test(path) ? fault : undefined);
      const { gates } = await step('cutover', { dryRun: true });
      isAdvised.push(gates.some(({ detail }) => detail.includes('set "verify_outgoing = true"')));
    }
    expect(isAdvised).toEqual([true, false, false]);
  });

  test('the import of the ACLs is blocked while Consul does not list its datacenters', async () => {
    const states: (string | undefined)[] = [];
    for (const fault of [...faults, undefined]) {
      front.fault = (path) => (path === '/v1/catalog/datacenters' ? fault : undefined);
      const { gates } = await gateway.json<TakeOverCheck>('/v1/grapevine/migration/acl-check');
      states.push(gates.find(({ name }) => name === 'no-other-datacenters')?.state);
    }
    expect(states).toEqual(['unknown', 'unknown', 'unknown', 'green']);
  });

  test('a failed read of a node does not reveal its name', async () => {
    front.fault = (path) => (path.startsWith('/v1/catalog/node/') ? 'broken' : undefined);
    const { gates } = await step('cutover', { dryRun: true });
    const shown = JSON.stringify(gates.filter(({ detail }) => detail.includes('/v1/catalog/node')));
    expect(shown).toContain('source-reachable');
    expect(shown).not.toContain(consul.nodeName);
  });

  test('a kind of config entries that is forbidden does not hide one without a response', async () => {
    front.fault = (path) => {
      if (!path.startsWith('/v1/config/')) return undefined;
      return path.endsWith('/service-defaults') ? 'broken' : [403, 'Permission denied'];
    };
    expect(await reachable()).toBe('red');
  });

  test('a cutover of a locked key is blocked while Consul does not list its agents', async () => {
    const direct = new FleetClient(consul.url);
    const { ID } = await direct.json<{ ID: string }>('/v1/session/create', {});
    await direct.put(`/v1/kv/locks/a?acquire=${ID}`, '');
    direct.close();
    const keys = { kind: 'kv', prefix: 'locks/' };
    await toLocalReads(keys);
    const locks = async (): Promise<string | undefined> =>
      (await step('cutover', { ...keys, dryRun: true })).gates.find(({ name }) => name === 'no-held-locks')
        ?.state;
    await fleet.until('the lock is no obstacle', async () => (await locks()) === 'green');
    for (const fault of faults) {
      front.fault = (path) => (path === '/v1/agent/members' ? fault : undefined);
      expect([fault, await locks()]).toEqual([fault, 'unknown']);
    }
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
