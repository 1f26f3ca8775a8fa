import type { ChildProcess, SpawnOptions } from 'node:child_process';

/** The regions of the benchmark, in the order in which they are printed. */
export const regions = ['A', 'B', 'C'] as const;
export type Region = (typeof regions)[number];

/** One-way delays in milliseconds: roughly those between Europe and the two coasts of America. */
const delaysMs: Readonly<Record<string, number>> = { AB: 40, AC: 75, BC: 100 };

export function delayMs(from: Region, to: Region): number {
  return delaysMs[[from, to].toSorted((a, b) => regions.indexOf(a) - regions.indexOf(b)).join('')] ?? 0;
}

/** All ordered pairs of different regions. */
export const directions: readonly (readonly [Region, Region])[] = regions.flatMap((from) =>
  regions.filter((to) => to !== from).map((to) => [from, to] as const),
);

/** Ports are the same in all regions, since each region has an address of its own. */
export const ports = {
  echo: 17_007,
  consul: { http: 18_500, server: 18_300, serfLan: 18_301 },
  /** Of the three servers of Consul's datacenter in each region. */
  regional: [20, 30, 40].map((n) => ({
    http: 18_500 + n,
    server: 18_300 + n,
    serfLan: 18_301 + n,
    serfWan: 18_302 + n,
  })),
  etcd: { client: 12_379, peer: 12_380 },
  grapevine: { http: 28_500, server: 28_300, serfLan: 28_301 },
  /** Of the two other servers of a region's group. */
  standbys: [
    { http: 28_520, server: 28_320, serfLan: 28_321 },
    { http: 28_530, server: 28_330, serfLan: 28_331 },
  ],
  /** Of the servers of two federated datacenters, as the configuration names them. */
  federated: {
    consul: { http: 18_510, dns: 18_610, server: 18_310, serf_lan: 18_311, serf_wan: 18_312 },
    grapevine: { http: 28_510, dns: 28_610, server: 28_310, serf_lan: 28_311, serf_wan: 28_312 },
  },
} as const;

/** The ports that are reached from other regions. */
export const portsBetweenRegions: readonly number[] = [
  ports.echo,
  ports.consul.server,
  ports.consul.serfLan,
  ...ports.regional.flatMap(({ server, serfLan, serfWan }) => [server, serfLan, serfWan]),
  ports.etcd.peer,
  ports.grapevine.server,
  ports.grapevine.serfLan,
  ...ports.standbys.map(({ serfLan }) => serfLan),
  ports.federated.consul.server,
  ports.federated.consul.serf_wan,
  ports.federated.grapevine.serf_wan,
];

/** Three regions and the links between them. */
export interface WanNetwork {
  /** How the network is made, as text. */
  readonly how: string;
  /** The address that servers of a region bind to, and by which its own clients reach them. */
  bindAddress(region: Region): string;
  /** The address by which other regions reach a region. */
  advertiseAddress(region: Region): string;
  /** Starts a process in a region. It ends with the benchmark, if not before. */
  spawn(region: Region, command: string, args: readonly string[], options: SpawnOptions): ChildProcess;
  /** Cuts a region off from all others. Resolves when nothing passes any more. */
  cutOff(region: Region): Promise<void>;
  /** Resolves when packets pass again. */
  heal(region: Region): Promise<void>;
  /** Limits each direction of each link to that many Mbit/s. */
  narrow(mbit: number): Promise<void>;
  /** The bytes that have reached a region from the others. Undefined: this network does not count them. */
  bytesInto(region: Region): Promise<number | undefined>;
  /** How many packets were carried, lost and late, as text. */
  report(): Promise<string>;
  close(): Promise<void>;
}
