import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../agent-process.ts';
import { gatewayCommand } from '../gateway-process.ts';
import type { Machine } from './machine.ts';
import { joinAddresses, type Surroundings, type System, webService } from './system.ts';
import { patientConfig, patientMigrationConfig } from '../patience.ts';

/** The content of a file in deploy/fleet. */
export function fleetFile(path: string): string {
  return readFileSync(join(projectRoot(), 'deploy/fleet', path), 'utf8');
}

/** deploy/fleet has two regions. A third one is configured like `us`. */
function sharedFile(file: string, { servers }: Surroundings): string {
  if (file === 'ap.hcl') return fleetFile('us.hcl').replace('"us"', '"ap"');
  if (file === 'dc3.hcl') return fleetFile('dc2.hcl').replace('"dc2"', '"dc3"').replace('"us"', '"ap"');
  if (file !== 'zones.hcl' || !servers.some(({ region }) => region === 'ap')) return fleetFile(file);
  return fleetFile(file).replace(/.*"us\/".*\n/, (line) => line + line.replaceAll('"us', '"ap'));
}

function sharedFiles(machine: Machine, { servers, source }: Surroundings): readonly string[] {
  if (!machine.isServer) return ['host.hcl'];
  const hasZones = servers.some(({ region, datacenter }) => region === 'us' && datacenter === 'dc1');
  return [
    'server.hcl',
    `${machine.datacenter === 'dc1' ? machine.region : machine.datacenter}.hcl`,
    ...(hasZones ? ['zones.hcl'] : []),
    ...(source === undefined ? [] : ['migration.hcl']),
  ];
}

/** What an operator writes: addresses and secrets. */
function siteFile(machine: Machine, { servers, tokens, gossipKey, source, hostToken }: Surroundings): object {
  const own = {
    node_name: machine.name,
    bind_addr: machine.address,
    client_addr: machine.address,
    data_dir: 'data',
  };
  if (hostToken !== undefined) {
    return {
      ...own,
      datacenter: machine.datacenter,
      grapevine: {
        gateways: servers.filter(({ region }) => region === machine.region).map(({ url }) => url),
      },
      acl: { tokens: { agent: hostToken, dns: tokens.dns } },
      services: [webService(hostToken)],
    };
  }
  const { lan, wan } = joinAddresses(machine, servers);
  const makesRoot = source === undefined && machine.region === 'eu';
  const consul = source?.filter(({ datacenter }) => datacenter === machine.datacenter);
  return {
    ...own,
    encrypt: gossipKey,
    retry_join: lan,
    retry_join_wan: wan,
    acl: { tokens: { dns: tokens.dns, ...(makesRoot && { initial_management: tokens.root }) } },
    ...(consul && { migration: { source: consul.map(({ url }) => url) } }),
  };
}

export const grapevine: System = {
  serverNames: (region) => [1, 2, 3].map((n) => `${region}-${n}`),
  program: gatewayCommand,
  configure(machine, surroundings) {
    for (const file of sharedFiles(machine, surroundings))
      machine.write(file, sharedFile(file, surroundings));
    // Files are read in the order of their names, and later ones win.
    if (machine.isServer)
      machine.write(
        'w-patient.json',
        JSON.stringify(surroundings.source === undefined ? patientConfig : patientMigrationConfig),
      );
    machine.write('x-site.json', JSON.stringify(siteFile(machine, surroundings)));
    if (surroundings.source !== undefined) machine.write('migration.token', surroundings.tokens.migration);
  },
  isHealthy: async ({ api }, signal) => (await api.get('/v1/grapevine/ready', signal)).status === 200,
  async isWhole(server, servers) {
    const groups = await server.api.json<{ FailureTolerance: number }[]>('/v1/grapevine/groups');
    const regions = new Set(servers.map(({ region }) => region));
    return groups.filter(({ FailureTolerance }) => FailureTolerance > 0).length >= regions.size;
  },
};
