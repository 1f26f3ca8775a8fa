import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { reportGateNames } from '../../support/report-gates.ts';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand } from '../../support/agent-process.ts';
import { TestAuthority } from '../../support/certificates.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { shortQueries } from '../../support/patience.ts';
import {
  consulBinary,
  describeRealConsul,
  startRealConsul,
  type RealConsul,
} from '../../support/real-consul.ts';
import { loopbackSite, type Site } from '../../support/reference/site.ts';
import { until } from '../../support/until.ts';

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const serverName = 'server.dc1.consul';
const short = [
  ...reportGateNames.map((name) => `-skip=report-${name}`),
  '-skip=rollback-rehearsed',
  '-reason=short',
  '-yes',
];

// Consul has the certificate of `consul tls cert create -server`, which lacks its address. The gateway has another CA and name.
describeRealConsul('commands, beside a Consul with its standard certificate and verify_incoming', () => {
  let authority: TestAuthority;
  let site: Site;
  let consul: RealConsul;
  let fleet: FleetProcess | undefined;
  let from: string;
  let gatewayAddress: string;
  let killedAtMs = 0;

  const file = (name: string): string => join(authority.directory, 'consul', `${name}.pem`);
  const flagsOf = (prefix: string): readonly string[] => [
    `${prefix}ca-file=${file('consul-agent-ca')}`,
    `${prefix}tls-server-name=${serverName}`,
    `${prefix}client-cert=${file('dc1-cli-consul-0')}`,
    `${prefix}client-key=${file('dc1-cli-consul-0-key')}`,
  ];
  const cli = async (...args: readonly string[]): Promise<{ code: number; text: string }> => {
    const [program, ...first] = gatewayCommand();
    const env = { CONSUL_HTTP_TOKEN: master, GRAPEVINE_HTTP_ADDR: must(fleet).gateway('g1').agent.url };
    const { code, stdout, stderr } = await runCommand(program, [...first, ...args], {
      env,
      cwd: authority.directory,
    });
    return { code, text: stdout + stderr };
  };
  const says = (code: number, text: RegExp | string): Record<string, unknown> => ({
    code,
    text: expect.stringMatching(text),
  });
  const reconfigure = async (
    change: (config: { migration: object; tls: { defaults: object } }) => void,
  ): Promise<void> => {
    const gateway = must(fleet).gateway('g1');
    const path = join(dirname(gateway.agent.dataDir), 'agent.json');
    const config = JSON.parse(readFileSync(path, 'utf8')) as Parameters<typeof change>[0];
    change(config);
    writeFileSync(path, JSON.stringify(config));
    await gateway.kill();
    killedAtMs = performance.now();
    await gateway.restart();
  };

  beforeAll(async () => {
    [authority, site] = [new TestAuthority(), await loopbackSite()];
    mkdirSync(dirname(file('any')));
    for (const args of ['ca create', 'cert create -server', 'cert create -cli'])
      await runCommand(consulBinary(), ['tls', ...args.split(' ')], { cwd: dirname(file('any')) });
    const { address } = await site.add('consul');
    [from, gatewayAddress] = [`https://${address}:8501`, (await site.add('gateway')).address];
    consul = await startRealConsul({
      config: {
        ...shortQueries,
        acl: { enabled: true, default_policy: 'deny', tokens: { master, agent: master, default: master } },
        addresses: { https: address },
        ports: { https: 8501 },
        verify_incoming: true,
        verify_outgoing: true,
        ca_file: file('consul-agent-ca'),
        cert_file: file('dc1-server-consul-0'),
        key_file: file('dc1-server-consul-0-key'),
      },
    });
    const direct = new FleetClient(consul.url, { token: master });
    await until(async () => (await direct.put('/v1/kv/app/x', '1')).status === 200);
    direct.close();
    fleet = await FleetProcess.start({ regions: ['eu'] });
  });

  afterAll(async () => {
    await fleet?.close();
    await consul?.stop();
    await site.close();
    authority.remove();
  });

  test.each(['assess -watch=0s', 'try -for=1ms -client=GATEWAY', 'migrate copy', 'migrate compare'])(
    '%s names each missing flag, and works with all of them',
    async (command) => {
      const [args, flags] = [
        [...command.replace('GATEWAY', gatewayAddress).split(' '), `-from=${from}`],
        flagsOf('-'),
      ];
      for (const given of [0, 1, 2])
        expect(await cli(...args, ...flags.slice(0, given))).toEqual(
          says(2, ` ${must(flags[given]).split('=')[0]}`),
        );
      expect(await cli(...args, ...flags)).toEqual(says(0, ''));
    },
  );

  test('a gateway names its missing key, and local-reads waits until it sets verify_incoming too', async () => {
    await fleet?.close();
    const { certFile, keyFile } = authority.issue('gateway', 'gateway.example');
    const migration = {
      source: from,
      token: master,
      tls_server_name: serverName,
      ca_file: file('consul-agent-ca'),
      cert_file: file('dc1-cli-consul-0'),
      key_file: file('dc1-cli-consul-0-key'),
    };
    fleet = await FleetProcess.start({
      regions: ['eu'],
      config: {
        migration,
        acl: { enabled: true, default_policy: 'deny', tokens: { default: master } },
        addresses: { https: gatewayAddress },
        ports: { https: 8501 },
        tls: { defaults: { ca_file: authority.caFile, cert_file: certFile, key_file: keyFile } },
      },
    });
    expect(await cli('migrate', 'run', '-to=local-reads', ...short)).toEqual(
      says(1, /consul-settings: .*verify_incoming.*client certificates first/),
    );

    const unready = reconfigure((config) =>
      Object.assign(config.migration, { tls_server_name: undefined }),
    ).catch(String);
    await until(() => must(fleet).gateway('g1').agent.output().includes('with migration.tls_server_name'));
    await fleet.gateway('g1').agent.kill();
    expect(await unready).toContain('ended before it served');
    await reconfigure((config) => {
      Object.assign(config.migration, migration);
      Object.assign(config.tls.defaults, { verify_incoming: true });
    });
    expect(await cli('migrate', 'run', '-to=cutover', ...short)).toEqual(says(0, 'In phase cutover'));
  });

  test('migrate acl and finish reach both sides, and finish prints its command without the token', async () => {
    expect(await cli('migrate', 'acl', '-dry-run', `-from=${from}`, ...flagsOf('-'))).toEqual(
      says(0, 'Would import'),
    );
    const { certFile, keyFile } = authority.issue('operator');
    const finish = [
      'migrate',
      'finish',
      '-yes',
      `-token=${master}`,
      `-http-addr=https://${gatewayAddress}:8501`,
      `-ca-file=${authority.caFile}`,
      '-tls-server-name=gateway.example',
      `-client-cert=${certFile}`,
      `-client-key=${keyFile}`,
    ];
    expect(await cli(...finish)).toEqual(
      says(
        1,
        `grapevine migrate finish -yes -token=TOKEN .* -from=${from} -from-tls-server-name=${serverName}`,
      ),
    );
    const flags = flagsOf('-from-');
    for (const given of [0, 1, 2])
      expect(await cli(...finish, `-from=${from}`, ...flags.slice(0, given))).toEqual(
        says(1, ` ${must(flags[given]).split('=')[0]}`),
      );
    // The watches of the killed gateway look like a client's. Consul ends them within 48 s, and its metrics show them up to 20 s later.
    await until(() => performance.now() - killedAtMs > 70_000, 90_000);
    const isGreen = async (): Promise<boolean> =>
      (await cli('migrate', 'phase', '', 'final', '-kind=catalog', '-dry-run')).text.includes(
        'could be made',
      );
    await until(isGreen, 180_000);
    expect(await cli(...finish, `-from=${from}`, ...flags)).toEqual(says(0, 'Consul can be turned off'));
  }, 300_000);
});
