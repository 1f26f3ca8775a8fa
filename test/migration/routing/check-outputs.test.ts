import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { consulIndexMax } from '../../../migration/consul/rules/consul-index.ts';
import type { StatusBody } from '../../../migration/status.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { type FleetGateway, FleetProcess } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { mostGates } from '../../support/skips.ts';

const base = '/v1/grapevine/migration';
const paths = ['service/web', 'checks/web', 'node/Web-1', 'state/passing'].map(
  (path) => `/v1/health/${path}`,
);
const many = '/v1/health/node/many';

// Replication is paused, as if the next scan were far away. The copy stays younger than `limits.lag`.
describeRealConsul('the output of a passing check in local-reads', () => {
  let consul: RealConsul;
  let source: FleetClient;
  let fleet: FleetProcess;
  let gateway: FleetGateway;

  const register = (Output: string): Promise<unknown> =>
    source.json('/v1/catalog/register', {
      Node: 'Web-1',
      Address: '192.0.2.1',
      Service: { Service: 'web', Tags: ['a'] },
      Check: {
        CheckID: 'Alive',
        Name: 'alive',
        ServiceID: 'web',
        Status: 'passing',
        Output,
        Definition: { HTTP: 'http://192.0.2.1/', Interval: '10s' },
      },
    });
  const registerMany = (Output: string): Promise<unknown> =>
    source.json('/v1/catalog/register', {
      Node: 'many',
      Address: '192.0.2.2',
      Checks: Array.from({ length: 200 }, (_, n) => ({ Name: `check ${n}`, Status: 'passing', Output })),
    });
  const read = async (path: string): Promise<readonly unknown[]> => {
    const { text, index } = await gateway.get(path);
    const output = /"alive".*?(output \d+)/.exec(text)?.[1] ?? /output \d+/.exec(text)?.[0];
    return [output, index > consulIndexMax ? 'gateway' : 'consul'];
  };

  beforeAll(async () => {
    consul = await startRealConsul();
    source = new FleetClient(consul.url);
    await register('output 0');
    await registerMany('output 0');
    fleet = await FleetProcess.start({
      regions: ['eu'],
      config: { migration: { source: consul.url, limits: { lag: '5m' } } },
    });
    gateway = fleet.gateway('g1');
    for (const phase of ['mirror', 'dual', 'shadow', 'local-reads']) {
      await fleet.until(`the catalog is in ${phase}`, async () => {
        const step = { prefix: '', kind: 'catalog', phase, skip: mostGates, reason: 'a test is short' };
        const { result, message } = await gateway.json<StepReport>(`${base}/step`, step);
        if (result === 'done') return true;
        throw new Error(message);
      });
    }
    await fleet.until('the copy serves', async () => (await read('/v1/health/checks/web'))[1] === 'gateway');
    await gateway.json(`${base}/pause`, { reason: 'test' });
  });
  afterAll(async () => {
    source.close();
    await fleet.close();
    await consul.stop();
  });

  test.each(paths)(
    'does not go back after Consul has shown it at %s, and the gateway serves it',
    async (path) => {
      const output = `output ${paths.indexOf(path) + 1}`;
      await register(output);
      expect(await read(`${path}?consistent`)).toEqual([output, 'consul']);
      for (const each of [path, ...paths]) expect(await read(each)).toEqual([output, 'gateway']);
    },
  );

  test('comes from Consul while many have changed, until reads have brought all of them to the gateway', async () => {
    await registerMany('output 5');
    const reads = [await read(`${many}?consistent`), await read(many), await read(many)];
    expect(reads.map(String)).toEqual(['output 5,consul', 'output 5,consul', 'output 5,gateway']);
    expect((await gateway.get(many)).text).not.toContain('output 0');
  });

  test('is stored as replication would store it, which finds no difference and no restored Consul', async () => {
    await gateway.json(`${base}/resume`, {});
    const { code, stdout } = await gateway.cli('migrate', 'verify', '-kind=catalog');
    expect([code, stdout]).toEqual([0, expect.stringMatching(/^(\d+) of \1 entries/)]);
    await register('output 9');
    await fleet.until(
      'the scan has passed',
      async () => (await read('/v1/health/checks/web?stale')).join() === 'output 9,gateway',
    );
    expect((await gateway.json<StatusBody>(`${base}/status`)).source?.timeline).toBe(0);
  });
});
