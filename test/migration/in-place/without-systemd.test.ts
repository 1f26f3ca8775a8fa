import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { consulBinary, describeRealConsul, withoutGrpc } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { loopbackSite } from '../../support/reference/site.ts';
import { describeAsRoot } from '../../support/tools.ts';

const key = randomBytes(32).toString('base64');
const ends: (() => unknown)[] = [];
let [cwd, address] = ['', ''];

/** Starts a server of Consul as the child of these words. */
async function start(parent: readonly [string, ...string[]], keys: object = {}): Promise<number> {
  const site = await loopbackSite();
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

function init(...before: readonly string[]): Promise<CommandResult> {
  const [program = '', ...words] = [...before, ...gatewayCommand()];
  return runCommand(
    program,
    [...words, 'migrate', 'init', `-http-addr=${address}:8500`, `-out=${cwd}/files`],
    { cwd },
  );
}

describeRealConsul('`migrate init` on a server without systemd', () => {
  afterEach(async () => {
    for (const end of ends.splice(0)) await end();
  });

  test("names all problems of the server's dry run, and under runit prints Consul's flags in place of units", async () => {
    await start(['sh', 'runsv'], {
      disable_remote_exec: false,
      telemetry: { dogstatsd_addr: 'unix:///run/statsd' },
    });
    const { code, stdout } = await init();
    expect([code, stdout]).toEqual([
      0,
      expect.stringMatching(/was refused.*# Loss: DogStatsD.*# Loss: "consul exec"/s),
    ]);
    expect(stdout).toContain(
      'grapevine swap -config-file consul.json -encrypt=VALUE -config-file=/etc/grapevine-agent.hcl',
    );
    expect(stdout).not.toContain('systemctl');
    expect(stdout).not.toContain(key);
  });

  describeAsRoot('in a container', () => {
    test('says that the site needs separate gateways', async () => {
      const pid = await start(['unshare', '--pid', '--mount-proc', '--fork']);
      const inside = ['nsenter', `--pid=/proc/${pid}/ns/pid_for_children`, `--mount=/proc/${pid}/ns/mnt`];
      expect(await init(...inside)).toMatchObject({
        code: 1,
        stdout: expect.stringContaining('It cannot be migrated in place: Consul runs in a container'),
      });
    });
  });
});
