import { createWriteStream, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RegionClient } from './region-client.ts';
import type { RunResources } from './run-resources.ts';
import { type Region, regions, type WanNetwork } from './network.ts';
import type { Server } from './region-orders.ts';

/** The servers of one system in all three regions. */
export interface Fleet {
  /** `Consul` and `etcd` are one cluster over all regions. `Federated Consul` has a datacenter in each region. */
  readonly name: 'Grapevine' | 'Consul' | 'Federated Consul' | 'etcd';
  server(region: Region): Server;
  /** The query with which clients in other regions reach the keys of `region`, such as `dc=b`. */
  queryFor?(region: Region): string;
  /** What a reader of the figures has to know about the fleet, in one line. */
  describe(): Promise<string>;
  /** What its servers printed last. */
  logs(): string;
}

/** What all fleets run in. */
export interface Setup {
  readonly resources: RunResources;
  readonly network: WanNetwork;
  readonly clients: Readonly<Record<Region, RegionClient>>;
}

/** The prefix of the keys that a region writes. In a fleet of gateways, the gateway of the region owns them. */
export function prefixOf(region: Region): string {
  return `${region.toLowerCase()}/`;
}

/** How a client in this region reads a key of another one. */
export function pathOfOthersKey(fleet: Fleet, region: Region): string {
  const other = regions.find((name) => name !== region) ?? region;
  return `/v1/kv/${prefixOf(other)}known?${fleet.queryFor?.(other) ?? ''}`;
}

/** A server that was started, and may not be ready yet. */
export interface StartedServer {
  /** Why the server will never be ready; undefined: its process runs. */
  ended(): string | undefined;
  /** What it printed last. */
  log(): string;
}

/** Starts a server. Its output goes to a file, which is printed when the start fails. */
export function startServer(
  { resources, network }: Setup,
  region: Region,
  name: string,
  command: string,
  args: (dataDir: string) => readonly string[],
): StartedServer {
  const dir = join(resources.place, name);
  mkdirSync(dir);
  const child = network.spawn(region, command, args(join(dir, 'data')), {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const file = join(dir, 'log');
  const log = createWriteStream(file);
  child.stdout?.pipe(log, { end: false });
  child.stderr?.pipe(log, { end: false });
  let ended: string | undefined;
  child.once('exit', (code, signal) => {
    ended = `${name} ended with ${signal ?? code}`;
  });
  return {
    ended: () => ended,
    log: () => `--- ${name}\n${existsSync(file) ? readFileSync(file, 'utf8').slice(-3000) : ''}`,
  };
}

export function logsOf(servers: Readonly<Record<Region, StartedServer>>): string {
  return regions.map((region) => servers[region].log()).join('\n');
}

/** Waits until all servers are ready. Rejects with their output when one ends, or after `msMax`. */
export async function untilAll(
  servers: Readonly<Record<Region, StartedServer>>,
  what: string,
  msMax: number,
  ready: (region: Region) => Promise<boolean>,
): Promise<void> {
  const deadline = performance.now() + msMax;
  const all = regions.map((region) => servers[region]);
  for (const region of regions) {
    while (!(await ready(region).catch(() => false))) {
      const ended = all.map((server) => server.ended()).find((why) => why !== undefined);
      if (ended !== undefined || performance.now() > deadline) {
        const why = ended ?? `the server in ${region} was not ${what} within ${msMax / 1000} s`;
        throw new Error(`${why}; the servers printed last:\n${logsOf(servers)}`);
      }
      await sleep(100);
    }
  }
}
