import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { consulBinary, withoutGrpc } from '../../test/support/real-consul.ts';
import { type Fleet, type Setup, logsOf, startServer, untilAll } from './fleet.ts';
import { ports, type Region, regions } from './network.ts';
import { must } from '../../src/kernel/assert.ts';

/**
 * One datacenter with a server in each region, and the timing that Consul has by default. With `isFederated` each region has a
 * datacenter of three servers, and its clients ask the leader, as those of the gateways do.
 */
export async function startConsulFleet(setup: Setup, isFederated: boolean): Promise<Fleet> {
  const { network, clients, resources } = setup;
  const portsOfServers = isFederated ? ports.regional : [{ ...ports.consul, serfWan: -1 }];
  const first = must(portsOfServers[0]);
  const asked = { A: first, B: first, C: first };
  const prefix = isFederated ? 'federated' : 'consul';
  const names = { A: `${prefix}-a`, B: `${prefix}-b`, C: `${prefix}-c` };
  const binary = consulBinary();
  const configFile = join(resources.place, `${prefix}.json`);
  writeFileSync(
    configFile,
    JSON.stringify({
      disable_update_check: true,
      encrypt: randomBytes(32).toString('base64'),
      limits: { http_max_conns_per_client: 15_000 },
      ports: { dns: -1, ...withoutGrpc() },
      ...(isFederated && { performance: { raft_multiplier: 1 } }),
    }),
    // It holds a key.
    { mode: 0o600 },
  );
  const server = (region: Region) => ({ host: network.bindAddress(region), port: asked[region].http });
  const startOne = (region: Region, own: typeof first, name: string) =>
    startServer(setup, region, name, binary, (dataDir) => [
      'agent',
      '-server',
      '-bootstrap-expect=3',
      ...(isFederated
        ? [
            `-datacenter=${region.toLowerCase()}`,
            `-retry-join=${network.advertiseAddress(region)}:${first.serfLan}`,
          ]
        : []),
      `-http-port=${own.http}`,
      `-server-port=${own.server}`,
      `-serf-lan-port=${own.serfLan}`,
      `-serf-wan-port=${own.serfWan}`,
      `-config-file=${configFile}`,
      `-node=${name}`,
      `-data-dir=${dataDir}`,
      `-bind=${network.bindAddress(region)}`,
      `-advertise=${network.advertiseAddress(region)}`,
      `-client=${network.bindAddress(region)}`,
      ...regions
        .filter((other) => other !== region)
        .map((other) => network.advertiseAddress(other))
        .map((address) =>
          isFederated ? `-retry-join-wan=${address}:${own.serfWan}` : `-retry-join=${address}:${own.serfLan}`,
        ),
      '-retry-interval=1s',
      '-retry-interval-wan=1s',
      '-log-level=warn',
    ]);
  const start = (region: Region) =>
    must(portsOfServers.map((own, n) => startOne(region, own, `${names[region]}${n + 1}`))[0]);
  const servers = { A: start('A'), B: start('B'), C: start('C') };
  const ask = async (region: Region, path: string): Promise<string> => {
    const { status, body } = await clients[region].order('ask', { server: server(region), path });
    if (status !== 200) throw new Error(`${names[region]}: ${path}: ${status} ${body}`);
    return body;
  };
  const parts = { server, logs: () => logsOf(servers) };
  if (isFederated) {
    const queryFor = (region: Region): string => `dc=${region.toLowerCase()}`;
    await untilAll(servers, 'federated with the others', 60_000, async (region) => {
      await Promise.all(regions.map((other) => ask(region, `/v1/catalog/nodes?${queryFor(other)}`)));
      const leader = JSON.parse(await ask(region, '/v1/status/leader')) as string;
      asked[region] = must(portsOfServers.find((own) => leader.endsWith(`:${own.server}`)));
      return true;
    });
    const describe = (): Promise<string> => Promise.resolve('a datacenter of three servers in each region');
    return { ...parts, name: 'Federated Consul', queryFor, describe };
  }
  await untilAll(servers, 'one of three with a leader', 60_000, async (region) => {
    const leader = JSON.parse(await ask(region, '/v1/status/leader')) as string;
    const peers = JSON.parse(await ask(region, '/v1/status/peers')) as string[];
    return leader !== '' && peers.length === regions.length;
  });
  return {
    ...parts,
    name: 'Consul',
    describe: async () => {
      const leader = JSON.parse(await ask('A', '/v1/status/leader')) as string;
      const region = regions.find((name) => leader.startsWith(`${network.advertiseAddress(name)}:`));
      return `Consul's leader is in ${region ?? 'no region'}`;
    },
  };
}
