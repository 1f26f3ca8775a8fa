import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../src/kernel/assert.ts';
import { gatewayCommand } from '../../test/support/gateway-process.ts';
import { type Fleet, type Setup, logsOf, prefixOf, startServer, untilAll } from './fleet.ts';
import { ports, type Region, regions } from './network.ts';

const names = { A: 'gateway-a', B: 'gateway-b', C: 'gateway-c' } as const;

/** A group of three servers in each region, which owns that region's zone. Clients ask its first server, which leads it. */
export async function startGatewayFleet(setup: Setup): Promise<Fleet> {
  const { network, clients, resources } = setup;
  const [command, ...before] = gatewayCommand();
  const configFile = join(resources.place, 'grapevine.json');
  writeFileSync(
    configFile,
    JSON.stringify({
      datacenter: 'dc1',
      encrypt: randomBytes(32).toString('base64'),
      limits: { http_max_conns_per_client: 15_000 },
      grapevine: { auto_group: false },
      ports: { serf_wan: -1, dns: -1, grpc: -1 },
    }),
    // It holds a key.
    { mode: 0o600 },
  );
  const server = (region: Region) => ({ host: network.bindAddress(region), port: ports.grapevine.http });
  const portsOfServers = [ports.grapevine, ...ports.standbys];
  const nameOf = (region: Region, n: number): string => `${names[region]}${n + 1}`;
  const startOne = (region: Region, own: (typeof portsOfServers)[number], n: number) =>
    startServer(setup, region, nameOf(region, n), command, (dataDir) => [
      ...before,
      'agent',
      '-server',
      ...(region === 'A' && n === 0 ? ['-bootstrap'] : []),
      `-http-port=${own.http}`,
      `-server-port=${own.server}`,
      `-serf-lan-port=${own.serfLan}`,
      `-config-file=${configFile}`,
      `-node=${nameOf(region, n)}`,
      `-region=${region.toLowerCase()}`,
      `-data-dir=${dataDir}`,
      `-bind=${network.bindAddress(region)}`,
      `-advertise=${network.advertiseAddress(region)}`,
      `-client=${network.bindAddress(region)}`,
      `-retry-join=${network.advertiseAddress('A')}:${ports.grapevine.serfLan}`,
      '-retry-interval=1s',
    ]);
  const start = (region: Region) => must(portsOfServers.map((own, n) => startOne(region, own, n))[0]);
  const servers = { A: start('A'), B: start('B'), C: start('C') };
  const ask = async (region: Region, path: string, body?: string): Promise<string> => {
    const answer = await clients[region].order('ask', {
      server: server(region),
      path,
      ...(body === undefined ? {} : { body }),
    });
    if (answer.status !== 200) throw new Error(`${names[region]}: ${path}: ${answer.status} ${answer.body}`);
    return answer.body;
  };
  // Consul's number for a member that is alive.
  const alive = 1;
  await untilAll(servers, 'one of nine', 60_000, async (region) => {
    const members = JSON.parse(await ask(region, '/v1/agent/members')) as { readonly Status: number }[];
    return members.filter(({ Status }) => Status === alive).length === regions.length * portsOfServers.length;
  });
  for (const region of regions) {
    const Servers = portsOfServers.map((_, n) => nameOf(region, n));
    await ask(region, '/v1/grapevine/groups/create', JSON.stringify({ Name: names[region], Servers }));
    const delegation = JSON.stringify({ Prefix: prefixOf(region), Gateway: names[region] });
    if (region !== 'A') await ask(region, '/v1/grapevine/zones/delegate', delegation);
  }
  await untilAll(servers, 'the owner of its zone', 60_000, async (region) => {
    if (region === 'A') return true;
    const zones = JSON.parse(await ask(region, '/v1/grapevine/zones')) as readonly {
      readonly Prefix: string;
      readonly Region: string;
      readonly Ready: boolean;
    }[];
    return zones.some(
      ({ Prefix, Region, Ready }) => Prefix === prefixOf(region) && Region === region.toLowerCase() && Ready,
    );
  });
  return {
    name: 'Grapevine',
    server,
    logs: () => logsOf(servers),
    describe: () => Promise.resolve("a group of three owns the keys of each region; A's also owns the rest"),
  };
}
