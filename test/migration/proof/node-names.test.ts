import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';

describeRealConsul('a gateway with the name of a Consul agent', () => {
  let consul: RealConsul;
  let there: FleetClient;
  let fleet: FleetProcess;
  let gateway: FleetGateway;
  const run = () =>
    gateway.cli(
      'migrate',
      'run',
      '-kind=catalog',
      '-to=local-reads',
      '-skip=report-tail-lag',
      '-reason=a test',
    );

  beforeAll(async () => {
    consul = await startRealConsul({ config: { node_name: 'DB1' } });
    there = new FleetClient(consul.url);
    fleet = await FleetProcess.start({
      regions: ['eu'],
      namePrefix: 'db',
      config: { migration: { source: consul.url } },
    });
    gateway = fleet.gateway('db1');
    await there.put('/v1/agent/service/register', '{"Name":"pg"}');
    await there.untilAnswer('/v1/catalog/service/pg', ({ text }) => text.includes('DB1'));
  });
  afterAll(async () => {
    there?.close();
    await fleet?.close();
    await consul?.stop();
  });

  test('does not make its first start once that agent has a service', async () => {
    const plan = { regions: ['eu'], namePrefix: 'db', config: { migration: { source: consul.url } } };
    await expect(FleetProcess.start(plan)).rejects.toThrow(
      'would hide its services (pg): set another node_name',
    );
  });

  test('stops the step to local-reads, and verify names the service', async () => {
    expect(await run()).toMatchObject({ code: 1, stderr: expect.stringMatching(/node-names.*pg on db1/s) });
    expect(await gateway.cli('migrate', 'verify')).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(
        /node DB1: not compared, because a gateway has its name.*service db1\/pg: missing/s,
      ),
    });
  }, 300_000);

  test('serves the service after the remedy', async () => {
    await gateway.restart({
      program: ['sh', '-c', 'exec "$@" -node=db1-gateway', 'renamed', ...gatewayCommand()],
    });
    await gateway.cli('force-leave', '-prune', 'db1');
    const { code, stderr } = await run();
    expect(`${code} ${stderr}`).toMatch(/^0 /);
    expect((await gateway.get('/v1/health/service/pg?passing')).text).toContain('DB1');
  }, 300_000);
});
