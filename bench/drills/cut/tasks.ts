import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { textOf } from '../../../migration/swap/processes.ts';
import type { Machine } from '../../../test/site/site.ts';
import { FleetClient } from '../../../test/support/fleet-client.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import { isInstalled, type Bystander } from './bystanders.ts';

// Real consul-template and Nomad, which use the agent of a host. Each renders the instances of `web`. A change runs the command of
// consul-template again, and restarts Nomad's task; so does a failure of the task's check.

const instances = '{{ range service "web" }}{{ .Node }} {{ .Address }}:{{ .Port }} {{ .Status }}\n{{ end }}';

/** `address`: where the host reaches this process. */
export async function startTasks(host: Machine, address: string): Promise<readonly Bystander[]> {
  const fileOf = (program: string): ((name: string) => string) => {
    // Not in the site's directory: Nomad's mounts last until the drill's namespaces end.
    const directory = mkdtempSync(join(tmpdir(), program));
    return (name) => join(directory, name);
  };
  const tasks = [
    ...(isInstalled('consul-template') ? [template(host, fileOf('template'))] : []),
    ...(isInstalled('nomad') ? [await nomad(host, fileOf('nomad'), address)] : []),
  ];
  for (const task of tasks) await eventually(() => task.check({}).then(() => true));
  return tasks;
}

/** The program must stay alive, and add only one line to the file `runs`. */
function launch(runs: string, program: string, ...args: readonly string[]): Bystander {
  const child = spawn(program, args);
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (data: Buffer) => (output += String(data)));
  return {
    check: async () =>
      assert.deepEqual(
        [child.exitCode ?? child.signalCode, textOf(runs)],
        [null, 'run\n'],
        `the exit code and the runs of ${program}, which has printed:\n${output.slice(-3000)}`,
      ),
    stop: () => child.kill('SIGKILL'),
  };
}

function template({ url }: Machine, file: (name: string) => string): Bystander {
  writeFileSync(file('in'), `${instances}{{ with node }}{{ .Node.Node }} {{ .Node.Address }}{{ end }}\n`);
  const command = `-template=${file('in')}:${file('out')}:echo run >>${file('runs')}`;
  return launch(file('runs'), 'consul-template', `-consul-addr=${url}`, command);
}

async function nomad({ url }: Machine, file: (name: string) => string, address: string): Promise<Bystander> {
  const config = {
    data_dir: file('data'),
    bind_addr: address,
    advertise: { http: address, rpc: address, serf: address },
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
    consul: { address: new URL(url).host },
  };
  writeFileSync(file('agent.json'), JSON.stringify(config));
  const agent = launch(file('runs'), 'nomad', 'agent', `-config=${file('agent.json')}`);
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
  const api = new FleetClient(`http://${address}:4646`);
  await eventually(() => api.json('/v1/jobs', { Job }).then(() => true));
  return agent;
}
