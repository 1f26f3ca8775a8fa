import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text as textOf } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { reportGateNames } from '../../support/report-gates.ts';
import type { StatusBody } from '../../../migration/status.ts';
import { RunningCommand } from '../../clients/support/running-command.ts';
import { startConsulHost } from '../../support/consul-host.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';

const root = '11111111-aaaa-4bbb-8ccc-222222222222';
const acl = { enabled: true, default_policy: 'deny', tokens: { default: root, agent: root } };
const short = [
  ...reportGateNames.map((name) => `-skip=report-${name}`),
  '-reason=a test is short',
  '-hold=10s',
];

describeRealConsul('after SIGINT or SIGTERM', () => {
  let consul: RealConsul;
  let fleet: FleetProcess;
  let gateway: FleetGateway;

  beforeAll(async () => {
    consul = await startRealConsul({ config: { acl: { ...acl, tokens: { ...acl.tokens, master: root } } } });
    const migration = { source: consul.url, token: root, limits: { lag: '30s' } };
    fleet = await FleetProcess.start({ regions: ['eu'], config: { acl, migration } });
    gateway = fleet.gateway('g1');
  });
  afterAll(async () => {
    await fleet?.close();
    await consul?.stop();
  });

  const status = (): Promise<StatusBody> => gateway.json('/v1/grapevine/migration/status');
  const phases = async (): Promise<readonly string[]> =>
    (await status()).rules.map(({ phase }) => phase).toSorted();

  /** Signals a command while its first request that matches is on the way to the gateway. */
  const interrupted = async (signal: NodeJS.Signals, at: RegExp, ...args: string[]) => {
    let isSent = false;
    const link = createServer((incoming, outgoing) => {
      const { method, url, headers } = incoming;
      void textOf(incoming).then(async (body) => {
        if (!isSent && at.test(`${url} ${body}`)) {
          isSent = true;
          command.signal(signal);
          await until(() => /Stopping after|Interrupted/.test(command.stderr));
        }
        request(`${gateway.agent.url}${url}`, { method, headers }, (answer) =>
          answer.pipe(outgoing.writeHead(answer.statusCode ?? 502, answer.headers)),
        )
          .on('error', () => outgoing.destroy())
          .end(body);
      });
    }).listen(0, '127.0.0.1');
    await once(link, 'listening');
    const [program, ...first] = gatewayCommand();
    const env = {
      CONSUL_HTTP_ADDR: `127.0.0.1:${(link.address() as AddressInfo).port}`,
      CONSUL_HTTP_TOKEN: root,
    };
    const command = new RunningCommand(program, [...first, ...args], env, 180_000);
    try {
      return `${await command.exited()}: ${command.stdout}${command.stderr}`;
    } finally {
      await command.end();
      link.close().closeAllConnections();
    }
  };
  const finish = (signal: NodeJS.Signals, at: RegExp): Promise<string> =>
    interrupted(signal, at, 'migrate', 'finish', '-yes', `-from=${consul.url}`);

  test('kv import completes one key, and says how far it came', async () => {
    const data = JSON.stringify(['a', 'b', 'c'].map((name) => ({ key: `app/${name}` })));
    expect(await interrupted('SIGINT', /app\/b/, 'kv', 'import', data)).toMatch(/^130: .*first 2 of 3 keys/s);
    expect(await gateway.json('/v1/kv/app/?keys')).toEqual(['app/a', 'app/b']);
  });

  test('migrate run begins no step, and completes and names the one under way', async () => {
    const run = ['migrate', 'run', '-to=dual', '-json'];
    expect(await interrupted('SIGINT', /"dryRun":true/, ...run)).toMatch(
      /^130: .*"done": false.*No phase was changed/s,
    );
    expect(await phases()).toEqual(['passthrough', 'passthrough']);
    expect(await interrupted('SIGTERM', /"dryRun":false/, ...run)).toMatch(
      /^130: .*The last step took .* to mirror/s,
    );
    expect(await phases()).toEqual(['mirror', 'passthrough']);
  });

  test("a swap that has told Consul's agent to leave keeps the light agent running", async () => {
    const host = await startConsulHost(consul, gateway.agent.url, { acl });
    const command = host.beginSwap();
    try {
      await command.untilPrinted("telling Consul's agent to leave");
      command.signal('SIGINT');
      await command.untilPrinted('light agent is running');
      expect(command.stdout).toContain('Another signal stops it');
      expect((await fetch(`${host.consul.url}/v1/kv/app/a`)).status).toBe(200);
      command.signal('SIGINT');
      expect(await command.exited()).toBe(0);
    } finally {
      await command.end();
      await host.stop();
    }
  });

  test('migrate finish imports nothing and leaves no write pause, at any point before its last part', async () => {
    expect(await gateway.cli('migrate', 'run', '-to=cutover', '-yes', ...short)).toMatchObject({ code: 0 });
    for (const at of [/acl-check/, /acl-pause .*"dryRun":true/, /"First"/, /acl-pause .*"dryRun":false/]) {
      expect(await finish('SIGINT', at)).toMatch(/^130: .*Interrupted\. Nothing was imported/s);
      const { ownAcls, source } = await status();
      expect([ownAcls === true, JSON.stringify(source).includes('aclPause'), await phases()]).toEqual([
        false,
        false,
        ['cutover', 'cutover'],
      ]);
    }
  }, 300_000);

  test('migrate finish completes an import whose last part is under way, and stops before final', async () => {
    const said = await finish('SIGTERM', /"Last"/);
    expect(said).toMatch(/^130: .*Imported \d.*No phase was changed/s);
    expect(said).not.toContain('could not be read again');
    expect([(await status()).ownAcls, await phases()]).toEqual([true, ['cutover', 'cutover']]);
  });

  test('group create still gives the group its zones, since it cannot be run again', async () => {
    await fleet.close();
    fleet = await FleetProcess.start({ regions: ['eu', 'eu', 'eu'] });
    gateway = fleet.gateway('g1');
    expect(await interrupted('SIGINT', /groups\/create/, 'group', 'create', 'g1', 'g2', 'g3')).toMatch(
      /^0: .*is owned by group eu/s,
    );
  });
});
