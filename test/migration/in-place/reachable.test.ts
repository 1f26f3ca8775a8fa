import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { consulBinary, describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { mostGates } from '../../support/skips.ts';
import { describeAsRoot } from '../../support/tools.ts';

const [v4, v6] = ['10.9.9.9', 'fd00::9'];

/** Prints what a client reaches at each address: open TCP ports, DNS over UDP, and the status of the UI. */
const prober = `
  const ports = new Set(child_process.execSync('ss -Hltn').toString().match(/(?<=:)\\d+(?= )/g));
  for (const host of ${JSON.stringify([v4, v6])}) {
    const at = host.includes(':') ? '[' + host + ']' : host;
    for (const port of ports) {
      const socket = net.connect(port, host, () => { console.log(host, port); socket.destroy(); }).on('error', () => {});
    }
    const resolver = new dns.promises.Resolver({ timeout: 5000 });
    resolver.setServers([at + ':8600']);
    resolver.resolve4('consul.service.consul').then(() => console.log(host, 'DNS'), () => {});
    fetch('http://' + at + ':8500/ui/', { redirect: 'manual' }).then(({ status }) => console.log(host, 'UI', status), () => {});
  }`;

describeRealConsul('a server that listens on 0.0.0.0', () => {
  const cwd = mkdtempSync(join(tmpdir(), 'grapevine-reachable-'));
  const children: ChildProcess[] = [];
  afterAll(async () => {
    await Promise.all(children.map((child) => kill(child)));
    rmSync(cwd, { recursive: true });
  });

  const kill = async (child: ChildProcess): Promise<unknown> => child.kill('SIGKILL') && once(child, 'exit');
  /** The first child has made the network, which reaches nothing else. */
  const inside = (words: readonly string[]): string[] => [`--net=/proc/${children[0]?.pid}/ns/net`, ...words];
  const run = (...words: readonly string[]): Promise<CommandResult> =>
    runCommand('nsenter', inside(words), { cwd });
  function start(...words: readonly string[]): ChildProcess {
    children.push(spawn('nsenter', inside(words), { cwd, stdio: 'ignore' }));
    return must(children.at(-1));
  }
  const succeeds = (...words: readonly string[]): Promise<void> =>
    eventually(async () => {
      const { code, stdout, stderr } = await run(...words);
      if (code !== 0) throw new Error(stdout + stderr);
      return true;
    }, 60_000);
  const reached = async (): Promise<readonly string[]> =>
    (await run(process.execPath, '--eval', prober)).stdout.trim().split('\n');

  describeAsRoot('is probed before and after each step', () => {
    test('all that was reachable stays so, except for the ports that `init` has named, and a process is named consul', async () => {
      const network = `ip link set lo up && ip address add ${v4} dev lo && ip address add ${v6} dev lo && exec sleep 600 >&-`;
      children.push(
        spawn('unshare', ['--net', 'sh', '-c', network], { stdio: ['ignore', 'pipe', 'inherit'] }),
      );
      await text(must(children[0]?.stdout));
      const addresses = { bind_addr: '0.0.0.0', advertise_addr: v4, client_addr: '0.0.0.0' };
      const server = {
        server: true,
        bootstrap_expect: 1,
        data_dir: join(cwd, 'data'),
        ui: true,
        ...addresses,
      };
      const quick = { disable_update_check: true, performance: { raft_multiplier: 1 } };
      writeFileSync(join(cwd, 'consul.json'), JSON.stringify({ ...server, ...quick }));
      const agent = [consulBinary(), 'agent', '-config-file=consul.json'];
      const grapevine = gatewayCommand();
      const swap = [
        ...grapevine,
        'swap',
        '-config-file=consul.json',
        '-config-file=files/grapevine-agent.hcl',
      ];

      let consul = start(...agent);
      await succeeds(consulBinary(), 'kv', 'put', 'app/a', '1');
      await eventually(async () => (await reached()).includes(`${v6} DNS`));
      const before = await reached();
      expect(before).toEqual(expect.arrayContaining([`${v6} 8500`, `${v6} UI 200`, `${v4} 8300`]));
      const lost = async (): Promise<readonly string[]> => {
        const now = await reached();
        return before.filter((each) => !now.includes(each));
      };

      const init = await run(...grapevine, 'migrate', 'init', '-out=files');
      const named = /these ports close(.*?)load balancer/s
        .exec(init.stdout + init.stderr)?.[1]
        ?.match(/\d+/g);
      const gateway = start(...swap);
      await succeeds(...swap, '-take-ports', '-force', '-dry-run');
      expect(await lost()).toEqual([]);

      const { stdout } = await run(...swap, '-take-ports', '-force');
      await kill(consul);
      consul = start(...agent, must(/^ {2}'(-hcl=.*)'$/m.exec(stdout)?.[1]));
      await succeeds(...swap, '-take-ports', '-force');
      expect(await lost()).toEqual([]);

      const skips = [...mostGates.map((gate) => `-skip=${gate}`), '-reason=a test has no evidence'];
      await succeeds(
        ...grapevine,
        'migrate',
        'run',
        '-to=cutover',
        '-evidence=1s',
        '-hold=10s',
        '-yes',
        ...skips,
      );
      expect(await lost()).toEqual([]);

      await succeeds(...grapevine, 'migrate', 'finish', '-yes', '-skip=consul-servers', '-reason=one server');
      await kill(consul);
      await eventually(async () => readFileSync(`/proc/${gateway.pid}/comm`, 'utf8') === 'consul\n');
      const closed = new Set((await lost()).map((each) => each.replace(/^\S+ /, '')));
      expect([...closed].toSorted()).toEqual(named?.toSorted());
    }, 300_000);
  });
});
