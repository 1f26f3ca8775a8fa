import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { commandsOf, inShell } from '../manual.ts';
import { eventually, type ReferenceFleet } from './fleet.ts';

/** Runs the commands of docs/backup-and-restore.md that have this text, and answers their question with yes. */
export function followManual(fleet: ReferenceFleet, text: string, at = 'eu-1'): Promise<string> {
  const { url, directory } = fleet.machine(at);
  return inShell(commandsOf('backup-and-restore', text), {
    cwd: dirname(directory),
    env: { CONSUL_HTTP_ADDR: url, CONSUL_HTTP_TOKEN: fleet.tokens.root, CONSUL_CACERT: fleet.caFile },
    stdin: 'y\n',
    signal: AbortSignal.timeout(180_000),
  });
}

/** Starts wiped servers without a management token, as the manual installs them, and restores the last archive. */
export async function rebuild(fleet: ReferenceFleet): Promise<string> {
  for (const server of fleet.servers) {
    const site: unknown = JSON.parse(readFileSync(join(server.directory, 'x-site.json'), 'utf8'));
    server.write(
      'x-site.json',
      JSON.stringify(site, (key, value: unknown) => (key === 'initial_management' ? undefined : value)),
    );
  }
  await Promise.all(fleet.servers.map((server) => server.restart()));
  for (const { api } of fleet.servers)
    await eventually(async () => (await api.get('/v1/grapevine/ready')).status === 200);
  return followManual(fleet, 'acl bootstrap');
}

/** What must hold after every recipe: `status` exits with 0, a reload works, and a snapshot can be saved. */
export async function expectRecovered(fleet: ReferenceFleet, at = 'eu-1'): Promise<void> {
  const machine = fleet.machine(at);
  await eventually(async () => (await fleet.run(['status'], machine)) !== '');
  await fleet.run(['reload'], machine);
  await fleet.run(['snapshot', 'save', join(machine.directory, 'recovered.tgz')], machine);
}
