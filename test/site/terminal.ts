import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { must } from '../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../support/agent-process.ts';
import type { Machine, Site } from './site.ts';

/** The end of an inventory, for an `ssh` that enters the containers. */
const ansibleVariables = `[all:vars]
ansible_python_interpreter=/usr/bin/python3
ansible_pipelining=true
ansible_user=root
ansible_ssh_transfer_method=piped
`;

/** Root's shell on the machines of a site, with the variables that an operator has set for `consul`. */
export class Terminal {
  readonly #site: Site;

  constructor(site: Site) {
    this.#site = site;
  }

  /** Runs lines inside a machine. */
  shell(machine: Machine, script: string): Promise<CommandResult> {
    const variables = this.#variables(machine).join(' ');
    return machine.system.command(`export ${variables} PATH=/usr/local/bin:$PATH; ${script}`);
  }

  /** Types a line beside the containers. There `grapevine` runs on that machine, and `ssh` enters another machine's container. */
  type(line: string, at: Machine = this.#site.first): Promise<CommandResult> {
    const { machines, place, tokens } = this.#site;
    const enter = ({ system }: Machine): string => `exec ${system.enter().join(' ')}`;
    const entries = machines
      .filter(({ system }) => system.isRunning)
      .map((each) => `${each.address}) ${enter(each)} env -C /root sh -c "$command" ;;`);
    const root = at.system.path('');
    // This is root's shell already, so sudo is needed only to become another user.
    const asRoot = `case $command in 'sudo -'*) ;; *) command=\${command#sudo } ;; esac`;
    const programs = {
      grapevine: `${enter(at)} ${this.#variables(at).join(' ')} env -C "/\${PWD#${root}}" grapevine "$@"`,
      // Ansible passes options before the address.
      ssh: `while [ "\${1#1*.*.*.}" = "$1" ]; do shift; done\nhost=$1\nshift\ncommand=$*\n${asRoot}\ncase $host in\n${entries.join('\n')}\n*) exit 255 ;;\nesac`,
    };
    const bin = join(place, 'bin');
    mkdirSync(bin, { recursive: true });
    for (const [name, script] of Object.entries(programs))
      writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    return runCommand('sh', ['-ec', line], {
      cwd: at.system.path('root'),
      env: { PATH: `${bin}:${process.env['PATH']}`, LC_ALL: 'C.UTF-8', DNS_TOKEN: tokens.app },
    });
  }

  /**
   * Runs a script of `migrate init` on the first server, from where it reaches the machines by real ssh. Its questions get a yes.
   * `killAfterMs` gets each printed line, and may say when the script is killed with its ssh processes.
   */
  async script(line: string, killAfterMs?: (printed: string) => number | undefined): Promise<CommandResult> {
    const { first, tokens } = this.#site;
    const [program, ...enter] = first.system.enter();
    const env = [...this.#variables(first), `DNS_TOKEN=${tokens.app}`];
    const child = spawn(program, [...enter, ...env, 'sh', '-c', `cd /root; yes | ${line} 2>&1`], {
      detached: true,
    });
    let stdout = '';
    let killing: NodeJS.Timeout | undefined;
    createInterface(child.stdout).on('line', (printed) => {
      stdout += `${printed}\n`;
      const ms = killAfterMs?.(printed);
      if (ms !== undefined) killing = setTimeout(() => process.kill(-must(child.pid), 'SIGKILL'), ms);
    });
    child.once('exit', () => clearTimeout(killing));
    const [code] = (await once(child, 'close')) as [number | null];
    return { code: code ?? -1, stdout, stderr: '' };
  }

  /** Returns the command line of the playbook for all servers and hosts. */
  playbook(flags: string): string {
    const { servers, hosts, place } = this.#site;
    const isFederated = servers.some(({ datacenter }) => datacenter !== 'dc1');
    const row = ({ address, datacenter }: Machine): string =>
      isFederated ? `${address} consul_datacenter=${datacenter}\n` : `${address}\n`;
    const inventory = join(place, 'inventory');
    writeFileSync(
      inventory,
      ['[consul_servers]\n', ...servers.map(row), '[consul_clients]\n', ...hosts.map(row)]
        .concat(ansibleVariables)
        .join(''),
    );
    return `/usr/bin/ansible-playbook -i ${inventory} ${place}/tree/deploy/ansible/swap.yml -e packages=${place} ${flags}`;
  }

  #variables({ url }: Machine): readonly string[] {
    const { installer, tokens } = this.#site;
    const authority = `CONSUL_CACERT=${installer.certificates?.directory}/ca.pem`;
    const isAway = installer.url !== undefined;
    return [
      `CONSUL_HTTP_TOKEN=${tokens.root}`,
      ...(isAway ? [`CONSUL_HTTP_ADDR=${url}`] : []),
      ...(url.startsWith('https:')
        ? [authority, isAway ? 'CONSUL_TLS_SERVER_NAME=localhost' : 'CONSUL_HTTP_SSL=true']
        : []),
    ];
  }
}
