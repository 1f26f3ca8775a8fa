import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { runCommand, type AgentProcess } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';

describeRealConsul('an entry that Consul refuses is named, and holds up nothing else', () => {
  let processes: readonly AgentProcess[] = [];
  let consul: FleetClient;
  let gateway: FleetClient;

  async function migrate(...args: readonly string[]): Promise<{ code: number; text: string }> {
    const [program, ...first] = gatewayCommand();
    const env = { CONSUL_HTTP_ADDR: processes[0]?.url ?? '' };
    const { code, stdout, stderr } = await runCommand(program, [...first, 'migrate', ...args], { env });
    return { code, text: stdout + stderr };
  }

  beforeAll(async () => {
    const source = await startRealConsul({
      config: { limits: { txn_max_req_len: 65_536, kv_max_value_size: 65_536 } },
    });
    const target = await startGateway({ config: { migration: { source: [source.url] } } });
    processes = [target, source];
    [consul, gateway] = [new FleetClient(source.url), new FleetClient(target.url)];
  }, 120_000);
  afterAll(async () => {
    consul?.close();
    gateway?.close();
    for (const each of processes) await each.stop();
  }, 60_000);

  test('a service name that fits in no URL', async () => {
    expect(await migrate('run', '-kind=catalog', '-to=local-reads')).toMatchObject({ code: 0 });
    for (const Service of ['batch\n', 'a\tb', '..', 'a/../web', 'web'])
      await consul.json('/v1/catalog/register', { Node: 'n', Address: '192.0.2.1', Service: { Service } });
    await gateway.untilAnswer('/v1/catalog/service/web', ({ text }) => text.includes('192.0.2.1'));
    await until(async () => (await migrate('status')).text.includes('4 services cannot be copied'));
  }, 180_000);

  test('values above lower limits, after a cutover', async () => {
    await consul.putKey('app/a', '1');
    expect(await migrate('run', 'app/', '-to=cutover', '-evidence=1s', '-yes')).toMatchObject({
      text: expect.stringContaining('Done.'),
    });
    const sizes = { refused: 100_000, plain: 60_000, half: 30_000, other: 30_000, small: 1 };
    const ops = Object.entries(sizes).map(([name, size]) => ({
      KV: { Verb: 'set', Key: `app/${name}`, Value: btoa('x'.repeat(size)) },
    }));
    await gateway.json('/v1/txn', ops);
    for (const [name, size] of Object.entries(sizes).slice(1))
      await consul.untilKey(`app/${name}`, 'x'.repeat(size));
    const rollback = await migrate('run', 'app/', '-to=local-reads', '-patience=1s');
    expect(rollback).toMatchObject({
      code: 1,
      text: expect.stringContaining('refuses the value of "app/refused"'),
    });
    await gateway.putKey('app/refused', 'smaller');
    await consul.untilKey('app/refused', 'smaller');
    expect(await migrate('run', 'app/', '-to=local-reads')).toMatchObject({ code: 0 });
  }, 180_000);
});
