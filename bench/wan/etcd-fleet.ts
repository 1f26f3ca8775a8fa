import { type Fleet, type Setup, logsOf, startServer, untilAll } from './fleet.ts';
import { delayMs, directions, ports, type Region, regions } from './network.ts';
import type { Server } from './region-orders.ts';

interface Status {
  readonly header: { readonly member_id: string };
  readonly leader?: string;
  readonly version: string;
}

/** One cluster of etcd with a member in each region. Its heartbeat is the longest round trip, and an election takes ten. */
export async function startEtcdFleet(setup: Setup): Promise<Fleet> {
  const { network, clients } = setup;
  const roundTripMs = 2 * Math.max(...directions.map(([from, to]) => delayMs(from, to)));
  const server = (region: Region): Server => ({
    host: network.bindAddress(region),
    port: ports.etcd.client,
    isEtcd: true,
  });
  const peerUrl = (region: Region): string => `http://${network.advertiseAddress(region)}:${ports.etcd.peer}`;
  const start = (region: Region) =>
    startServer(setup, region, `etcd-${region}`, 'etcd', (dataDir) => [
      `--name=${region}`,
      `--data-dir=${dataDir}`,
      ...['listen', 'advertise'].map(
        (verb) => `--${verb}-client-urls=http://${server(region).host}:${ports.etcd.client}`,
      ),
      `--listen-peer-urls=http://${server(region).host}:${ports.etcd.peer}`,
      `--initial-advertise-peer-urls=${peerUrl(region)}`,
      `--initial-cluster=${regions.map((each) => `${each}=${peerUrl(each)}`).join()}`,
      `--heartbeat-interval=${roundTripMs}`,
      `--election-timeout=${10 * roundTripMs}`,
      '--pre-vote',
      '--logger=zap',
      '--log-level=error',
    ]);
  const servers = { A: start('A'), B: start('B'), C: start('C') };
  const statusIn = async (region: Region): Promise<Status> => {
    const asked = {
      server: server(region),
      method: 'POST',
      path: '/v3/maintenance/status',
      body: '{}',
    } as const;
    return JSON.parse((await clients[region].order('ask', asked)).body) as Status;
  };
  await untilAll(
    servers,
    'one of three with a leader',
    60_000,
    async (region) => 'leader' in (await statusIn(region)),
  );
  return {
    name: 'etcd',
    server,
    logs: () => logsOf(servers),
    describe: async () => {
      const all = await Promise.all(regions.map(statusIn));
      const region = regions[all.findIndex(({ header, leader }) => header.member_id === leader)];
      return `version ${all[0]?.version}, with its leader in ${region ?? 'no region'}`;
    },
  };
}
