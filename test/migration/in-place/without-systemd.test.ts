import { spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterEach, expect, test } from '@jest/globals';
import { agentSelfOf } from '../../../migration/consul/rules/agent-settings.ts';
import { isInContainer } from '../../../migration/init/this-server.ts';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { patientFlags } from '../../support/patience.ts';
import { consulBinary, describeRealConsul, withoutGrpc } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { loopbackSite, type Site } from '../../support/reference/site.ts';
import { describeAsRoot } from '../../support/tools.ts';

const key = randomBytes(32).toString('base64');
const ends: (() => unknown)[] = [];
let [cwd, address] = ['', ''];
let site: Site;

/** Starts a line of the shell, in which `grapevine` is the built program. */
function behind(line: string): ChildProcess {
  const child = spawn('sh', ['-c', `exec ${line}`], { cwd, env: env(), stdio: 'ignore' });
  ends.unshift(() => child.kill('SIGKILL') && once(child, 'exit'));
  return child;
}

const env = (): Record<string, string> => ({ PATH: `${cwd}:${process.env['PATH']}` });

/** Starts a server of Consul as the child of these words. */
async function start(parent: readonly [string, ...string[]], keys: object = {}): Promise<number> {
  site = await loopbackSite();
  ({ address } = await site.add('server'));
  cwd = mkdtempSync(join(tmpdir(), 'grapevine-supervised-'));
  const server = {
    server: true,
    bootstrap_expect: 1,
    data_dir: 'data',
    bind_addr: address,
    client_addr: address,
  };
  const quick = { disable_update_check: true, ports: withoutGrpc(), performance: { raft_multiplier: 1 } };
  writeFileSync(join(cwd, 'consul.json'), JSON.stringify({ ...server, ...quick, ...keys }));
  // A supervisor is known by its name alone.
  writeFileSync(join(cwd, 'runsv'), '"$@"\nexit\n');
  writeFileSync(join(cwd, 'grapevine'), `#!/bin/sh\nexec ${gatewayCommand().join(' ')} "$@"\n`, {
    mode: 0o755,
  });
  const [program, ...words] = [
    ...parent,
    consulBinary(),
    'agent',
    '-config-file',
    'consul.json',
    `-encrypt=${key}`,
  ];
  const child = spawn(program, words, { cwd, stdio: 'ignore', detached: true });
  ends.push(
    () => process.kill(-must(child.pid), 'SIGKILL') && once(child, 'exit'),
    () => rmSync(cwd, { recursive: true, force: true, maxRetries: 3 }),
    () => site.close(),
  );
  await eventually(
    async () => (await fetch(`http://${address}:8500/v1/health/service/consul?consistent`)).ok,
  );
  return must(child.pid);
}

function init(before: readonly string[] = [], ...flags: readonly string[]): Promise<CommandResult> {
  const [program = '', ...words] = [...before, ...gatewayCommand()];
  return runCommand(
    program,
    [...words, 'migrate', 'init', `-http-addr=${address}:8500`, `-out=${cwd}/files`, ...flags],
    { cwd },
  );
}

describeRealConsul('`migrate init` on a server without systemd', () => {
  afterEach(async () => {
    for (const end of ends.splice(0)) await end();
  });

  test("fails with all problems of the server's dry run, and under runit prints Consul's flags in place of units", async () => {
    await start(['sh', 'runsv'], {
      disable_remote_exec: false,
      telemetry: { dogstatsd_addr: 'unix:///run/statsd' },
    });
    const { code, stdout } = await init();
    expect([code, stdout]).toEqual([
      3,
      expect.stringMatching(/was refused.*# Loss: DogStatsD.*# Loss: "consul exec"/s),
    ]);
    expect(stdout).toContain(
      'grapevine swap -config-file consul.json -encrypt=VALUE -config-file=/etc/grapevine-agent.hcl',
    );
    expect(stdout).not.toMatch(/systemctl|It can be migrated/);
    expect(stdout).not.toContain(key);
  });

  describeAsRoot('in a container', () => {
    test('prints neither ssh nor systemctl, and with -region its steps lead to the cutover', async () => {
      const pid = await start(['unshare', '--pid', '--mount-proc', '--fork']);
      const inside = ['nsenter', `--pid=/proc/${pid}/ns/pid_for_children`, `--mount=/proc/${pid}/ns/mnt`];
      const [{ address: host }, { address: gateway }] = [await site.add('host'), await site.add('gateway')];
      const ofHost = {
        node_name: 'host',
        bind_addr: host,
        client_addr: host,
        retry_join: [address],
        encrypt: key,
      };
      mkdirSync(join(cwd, 'config'));
      writeFileSync(
        join(cwd, 'config/host.json'),
        JSON.stringify({ ...ofHost, data_dir: 'host', disable_update_check: true, service: { name: 'web' } }),
      );
      const agent = behind(`${consulBinary()} agent -config-dir=config`);
      const showsWeb = (at: string): Promise<void> =>
        eventually(async () => {
          const response = await fetch(`http://${at}:8500/v1/health/service/web?passing`);
          return ((await response.json()) as []).length > 0;
        });
      await showsWeb(address);
      const inPlace = await init(inside);
      expect(inPlace).toMatchObject({ code: 0, stdout: expect.stringContaining('files/image/Dockerfile') });
      expect(inPlace.stdout).not.toMatch(/ssh|systemctl/);

      const { stdout } = await init(inside, `-region=eu=${gateway}`);
      expect(stdout).not.toContain(`ssh ${host}`);
      behind(`grapevine agent -config-file=files/dc1/${gateway}.hcl -data-dir=gateway`);
      const type = async (first: string, ...more: readonly string[]): Promise<void> => {
        const [line] = must(new RegExp(`^ {2}${first}.*`, 'm').exec(stdout));
        const words = [line.replace('-evidence 30m', '-evidence 2s'), ...more].join(' ');
        expect(await runCommand('sh', ['-c', words], { cwd, env: env() })).toMatchObject({ code: 0 });
      };
      await type('until');
      await type('grapevine migrate run -to local-reads', '-yes', ...patientFlags);
      agent.kill();
      await once(agent, 'exit');
      copyFileSync(
        must(/image with .* with (\S+) in \/consul\/config/.exec(stdout)?.[1]),
        join(cwd, 'config/hosts.hcl'),
      );
      behind(`env CONSUL_CONFIG_DIR=config ${resolve('dist/bin/docker-entrypoint.js')} agent`);
      await showsWeb(host);
      await showsWeb(address);
      await type('grapevine migrate run -to cutover', '-yes', ...patientFlags);
      await showsWeb(host);
    });
  });
});

test("from another machine, the data directory of Consul's image tells that it runs in a container", () => {
  const of = (DataDir: string): unknown =>
    isInContainer(
      must(
        agentSelfOf(JSON.stringify({ Config: { NodeName: 'one', Server: true }, DebugConfig: { DataDir } })),
      ),
      undefined,
    );
  expect([of('/consul/data'), of('/bitnami/consul'), of('/opt/consul')]).toEqual([true, true, false]);
});
