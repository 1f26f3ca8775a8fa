import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { textOf } from '../../../migration/swap/processes.ts';
import { must } from '../../../src/kernel/assert.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { eventually, type ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';

/** A program that is not installed is named, and left out. */
export function isInstalled(name: string): boolean {
  if (spawnSync('sh', ['-c', `command -v ${name}`]).status === 0) return true;
  process.stderr.write(`skipped ${name}: it is not on the PATH\n`);
  return false;
}

const instances = '{{ range service "web" }}{{ .Node }} {{ .Address }}:{{ .Port }} {{ .Status }}\n{{ end }}';

/**
 * Real consul-template and Nomad, which use the agents of hosts. Each renders the instances of `web`. A change runs the command of
 * consul-template again, and restarts Nomad's task; so does a failure of the task's check.
 */
export class DayTasks {
  readonly #running: {
    readonly name: string;
    readonly child: ChildProcess;
    readonly runs: string;
    output: string;
  }[] = [];
  #nomad: FleetClient | undefined;

  async start({ hosts, tokens }: ReferenceFleet): Promise<void> {
    if (isInstalled('consul-template')) for (const host of hosts) this.#startTemplate(host, tokens.app);
    if (isInstalled('nomad')) await this.#startNomad(must(hosts[0]), tokens.app);
    await eventually(async () => this.noticed().length === 0).catch((cause: unknown) => {
      throw new Error(this.noticed().join('\n'), { cause });
    });
  }

  /** How the programs have been harmed so far. */
  noticed(): readonly string[] {
    return this.#running.flatMap(({ name, child, runs, output }) =>
      (child.exitCode ?? child.signalCode) === null && textOf(runs) === 'run\n'
        ? []
        : `${name} has exit code ${child.exitCode ?? child.signalCode} and the runs ${JSON.stringify(textOf(runs))}. It printed:\n${output.slice(-3000)}`,
    );
  }

  async close(): Promise<void> {
    const nomad = this.#nomad;
    // A task outlives Nomad's agent.
    await nomad?.ask('DELETE', '/v1/job/task').catch(() => undefined);
    if (nomad !== undefined)
      await eventually(
        async () => !(await nomad.get('/v1/allocations')).text.includes('"ClientStatus":"running"'),
        30_000,
      ).catch(() => undefined);
    // Removes the task's directory, in which Nomad has mounted its secrets.
    await nomad?.get('/v1/client/gc').catch(() => undefined);
    nomad?.close();
    for (const { child } of this.#running) if (child.kill('SIGINT')) await once(child, 'exit');
  }

  #launch(name: string, runs: string, program: string, ...args: readonly string[]): void {
    const child = spawn(program, args);
    const running = { name, child, runs, output: '' };
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (data: Buffer) => (running.output += String(data)));
    this.#running.push(running);
  }

  #startTemplate({ name, directory, url }: Machine, token: string): void {
    const file = (base: string): string => join(directory, 'template', base);
    mkdirSync(file(''));
    writeFileSync(file('in'), `${instances}{{ with node }}{{ .Node.Node }} {{ .Node.Address }}{{ end }}\n`);
    const template = `-template=${file('in')}:${file('out')}:echo run >>${file('runs')}`;
    this.#launch(
      `consul-template on ${name}`,
      file('runs'),
      'consul-template',
      `-consul-addr=${url}`,
      `-consul-token=${token}`,
      template,
    );
  }

  async #startNomad({ name, directory, address }: Machine, token: string): Promise<void> {
    const file = (base: string): string => join(directory, 'nomad', base);
    mkdirSync(file(''));
    const all = { http: address, rpc: address, serf: address };
    const config = {
      data_dir: file('data'),
      bind_addr: address,
      advertise: all,
      disable_update_check: true,
      server: { enabled: true, bootstrap_expect: 1 },
      client: {
        enabled: true,
        servers: [address],
        network_interface: 'lo',
        cpu_total_compute: 2000,
        options: {
          'driver.allowlist': 'raw_exec',
          'fingerprint.denylist': 'env_aws,env_gce,env_azure,env_digitalocean',
        },
      },
      plugin: [{ raw_exec: { config: { enabled: true } } }],
      consul: { address: `${address}:8500`, token },
    };
    writeFileSync(file('agent.json'), JSON.stringify(config));
    this.#launch(`Nomad on ${name}`, file('runs'), 'nomad', 'agent', `-config=${file('agent.json')}`);
    const nomad = (this.#nomad = new FleetClient(`http://${address}:4646`));
    const check = {
      Type: 'tcp',
      PortLabel: 'api',
      Interval: 2e9,
      Timeout: 2e9,
      CheckRestart: { Limit: 3, Grace: 30e9 },
    };
    const task = {
      Name: 'task',
      Driver: 'raw_exec',
      Config: { command: '/bin/sh', args: ['-c', `echo run >>${file('runs')}; exec sleep 3600`] },
      Templates: [{ EmbeddedTmpl: instances, DestPath: 'local/web', ChangeMode: 'restart', Splay: 0 }],
      Services: [{ Name: 'task', Address: address, PortLabel: 'api', Checks: [check] }],
      Resources: { CPU: 50, MemoryMB: 32 },
    };
    // The check asks Nomad's own port.
    const Networks = [{ ReservedPorts: [{ Label: 'api', Value: 4646 }] }];
    const Job = {
      ID: 'task',
      Name: 'task',
      Type: 'service',
      TaskGroups: [{ Name: 'task', Networks, Tasks: [task] }],
    };
    await eventually(() => nomad.json('/v1/jobs', { Job }).then(() => true));
  }
}
