import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { runCommand, type AgentProcess } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';

describeRealConsul('an entry that Consul refuses is named, and delays nothing else', () => {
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
    // The gateway accepts more than Consul, on purpose.
    const limits = { txn_max_req_len: 524_288, kv_max_value_size: 524_288 };
    const target = await startGateway({ config: { limits, migration: { source: [source.url] } } });
    processes = [target, source];
    [consul, gateway] = [new FleetClient(source.url), new FleetClient(target.url)];
  }, 120_000);
  afterAll(async () => {
    consul?.close();
    gateway?.close();
    for (const each of processes) await each.stop();
  }, 60_000);

  const oddNames = [
    'line\n',
    'a\tb',
    '..',
    'a/../web',
    'a//b',
    '/first',
    'a\u0001b',
    'a\u0000b',
    'a%2Fb?#',
    ' ü ',
  ];
  const register = (side: FleetClient, entry: object): Promise<unknown> =>
    side.put('/v1/catalog/register', JSON.stringify({ Node: 'n', Address: '192.0.2.1', ...entry }));

  /** Gives each odd name to a node, a service, a check, a query and a key, as far as this side accepts that. */
  async function writeOddEntries(side: FleetClient, prefix: string): Promise<void> {
    for (const name of oddNames.map((each) => (each === '..' ? each : each + prefix))) {
      await register(side, { Node: name, Service: { Service: 'on-odd-node' } });
      await register(side, { Service: { Service: name } });
      await register(side, { Service: { ID: `id ${name}`, Service: 'with-odd-id' } });
      await register(side, { Check: { CheckID: name, Name: name } });
      await side.ask('POST', '/v1/query', JSON.stringify({ Name: name, Service: { Service: name } }));
      await side.json('/v1/txn', [
        { KV: { Verb: 'set', Key: `odd/${name}`, Value: btoa(name.length.toString()) } },
      ]);
    }
  }

  /** Writes an ordinary entry of each kind at one side, and waits for it at the other. */
  async function expectReplicated(from: FleetClient, to: FleetClient, name: string): Promise<void> {
    await register(from, { Node: name, Service: { Service: name }, Check: { Name: name } });
    await from.ask('POST', '/v1/query', JSON.stringify({ Name: name, Service: { Service: name } }));
    await from.putKey(`odd/${name}`, name);
    for (const path of [`catalog/service/${name}`, `health/node/${name}`, 'query', `kv/odd/${name}`])
      await until(async () => (await to.get(`/v1/${path}`)).text.includes(name));
  }

  const oddKeys = async (side: FleetClient): Promise<unknown> => side.json('/v1/kv/odd/?keys');

  test('odd names at the gateways, after a cutover', async () => {
    expect(await migrate('run', '-to=cutover', '-evidence=1s', '-yes')).toMatchObject({
      text: expect.stringContaining('Done.'),
    });
    await writeOddEntries(gateway, 'back');
    await expectReplicated(gateway, consul, 'back');
    expect(await oddKeys(consul)).toEqual(await oddKeys(gateway));
  }, 180_000);

  test('values above lower limits, and the rollback', async () => {
    const sizes = { refused: 100_000, plain: 60_000, half: 30_000, other: 30_000, small: 1 };
    const ops = Object.entries(sizes).map(([name, size]) => ({
      KV: { Verb: 'set', Key: `app/${name}`, Value: btoa('x'.repeat(size)) },
    }));
    await gateway.json('/v1/txn', ops);
    for (const [name, size] of Object.entries(sizes).slice(1))
      await consul.untilKey(`app/${name}`, 'x'.repeat(size));
    const rollback = await migrate('run', '-to=local-reads', '-patience=1s');
    expect(rollback).toMatchObject({
      code: 1,
      text: expect.stringContaining('refuses the value of "app/refused"'),
    });
    await gateway.putKey('app/refused', 'smaller');
    await consul.untilKey('app/refused', 'smaller');
    expect(await migrate('run', '-to=local-reads')).toMatchObject({
      code: 0,
      text: expect.stringContaining('Done.'),
    });
  }, 180_000);

  test('odd names at Consul', async () => {
    const deregister = (Node: string): Promise<unknown> =>
      consul.put('/v1/catalog/deregister', JSON.stringify({ Node }));
    const status = async (): Promise<string> => (await migrate('status')).text;
    const clear = async (): Promise<void> => {
      for (const { Node, ID } of await consul.json<{ Node: string; ID: string }[]>('/v1/catalog/nodes'))
        if (ID === '' && !Node.startsWith('grapevine-')) await deregister(Node);
      await until(async () => !(await status()).includes('TROUBLE'));
    };
    for (const [entry, named] of [
      [{ Node: 'a//b', Service: { Service: 'web' } }, 'node "a//b" with all its services'],
      [{ Service: { Service: 'batch\n' } }, 'service "batch\\n"'],
      [{ Check: { Name: 'a\u0001b' } }, 'check "n/a\\u0001b"'],
    ] as const) {
      await clear();
      await register(consul, entry);
      await until(async () => (await status()).includes(`1 entry of the catalog cannot be copied: ${named}`));
    }
    await writeOddEntries(consul, 'forward');
    await expectReplicated(consul, gateway, 'forward');
    expect(await oddKeys(gateway)).toEqual(await oddKeys(consul));
    expect(await migrate('phase', '', 'cutover', '-kind=catalog', '-dry-run')).toMatchObject({
      text: expect.stringMatching(/NO +mirror-complete: \d+ entries of the catalog cannot be copied/),
    });
  }, 180_000);
});
