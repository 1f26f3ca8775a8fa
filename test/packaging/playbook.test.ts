import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, expect, jest, test } from '@jest/globals';
import { parse } from 'yaml';
import { must } from '../../src/kernel/assert.ts';
import { runCommand } from '../support/agent-process.ts';
import { describeWithTool } from '../support/tools.ts';

jest.setTimeout(180_000);

interface Play {
  readonly name: string;
  readonly tasks: readonly { readonly name?: string }[];
}

// Each server is a directory. The tasks that need systemd run in in-place/, and in `npm run chaos -- cut federation`.
describeWithTool('/usr/bin/ansible-playbook', 'the playbook in a federation', () => {
  const place = mkdtempSync(join(tmpdir(), 'playbook-'));
  afterAll(() => rmSync(place, { recursive: true }));

  function write(path: string, text: string): void {
    mkdirSync(dirname(join(place, path)), { recursive: true });
    writeFileSync(join(place, path), text, { mode: 0o755 });
  }

  /** Runs the first tasks of a play. Returns the servers that have failed. */
  async function run(
    name: string,
    tasks: number,
    servers: readonly string[],
    flag: string,
  ): Promise<readonly string[]> {
    const plays = parse(readFileSync('deploy/ansible/swap.yml', 'utf8')) as readonly Play[];
    const play = must(plays.find((each) => each.name === name));
    const root = `${place}/{{ inventory_hostname }}`;
    const local = {
      ...play,
      become: false,
      any_errors_fatal: false,
      environment: { PATH: `${place}/bin:/usr/bin:/bin`, ROOT: root },
      tasks: play.tasks
        .slice(0, tasks)
        .map((task) => ('retries' in task ? { ...task, retries: 1, delay: 0 } : task)),
    };
    write('play.json', JSON.stringify([local]).replaceAll(/\/(etc|var\/lib)\/grapevine/g, `${root}$&`));
    write(
      'inventory',
      `[consul_servers]\n${servers.join('\n')}\n[all:vars]\nansible_python_interpreter=/usr/bin/python3\nansible_pipelining=true\n`,
    );
    const words = ['-i', join(place, 'inventory'), '-c', 'local', join(place, 'play.json'), '-e', flag];
    const { stdout, stderr } = await runCommand(
      'sh',
      ['-c', '/usr/bin/ansible-playbook "$@" 2>&1 </dev/null | cat', 'sh', ...words],
      {
        env: { LC_ALL: 'C.UTF-8' },
      },
    );
    expect(stdout + stderr).toContain('PLAY RECAP');
    return stdout.match(/^\S+(?= +: ok=.* failed=1)/gm) ?? [];
  }

  test('each server gets the file of its datacenter, and one without consul_datacenter gets none', async () => {
    const fileOf = (server: string): string => join(place, server, 'etc/grapevine-agent.hcl');
    for (const name of ['dc1', 'dc2']) write(`files/${name}/grapevine-agent.hcl`, name);
    for (const server of ['a', 'b', 'c']) write(`${server}/etc/hostname`, server);
    const servers = ['a consul_datacenter=dc1', 'b consul_datacenter=dc2', 'c'];
    expect(
      await run("Start a gateway beside each of Consul's servers", 2, servers, `server_file=${place}/files`),
    ).toEqual(['c']);
    expect(['a', 'b'].map((server) => readFileSync(fileOf(server), 'utf8'))).toEqual(['dc1', 'dc2']);
    expect(existsSync(fileOf('c'))).toBe(false);
  });

  test('Consul is turned off only if the gateway says that no datacenter needs it, or if it is off already', async () => {
    write('bin/systemctl', '#!/bin/sh\ntest -e "$ROOT/$1"\n');
    const unneeded = 'var/lib/grapevine-agent/swap-state-unneeded';
    const servers = {
      'all-finished': ['final', unneeded, 'is-active', 'is-enabled'],
      'off-since-0.7': ['consul-off'],
      needed: ['final', 'is-active', 'is-enabled'],
      'needed-and-restarting': ['consul-off', 'is-enabled'],
      unfinished: ['swapped'],
    };
    for (const [server, [state = '', ...files]] of Object.entries(servers)) {
      write(`${server}/var/lib/grapevine-agent/swap-state`, `${state}\n`);
      for (const file of files) write(`${server}/${file}`, '');
    }
    expect(await run('Turn Consul off', 1, Object.keys(servers), 'finish=true')).toEqual([
      'needed',
      'needed-and-restarting',
      'unfinished',
    ]);
  });
});
