import { z } from 'zod';
import { vivaldiSeconds, type Coordinate } from '../../../src/state/catalog/coordinates.ts';
import type { Distances, Site } from '../../assess/model.ts';

/** Nodes within this round trip are one site. Availability zones of a cloud region are 1 to 2 ms apart. */
export const siteMs = 10;

/** What a write costs beside the network, on either side: mostly a flush of the disk (docs/performance.md). */
export const commitMs = 3;

const coordinate = z
  .object({ Vec: z.array(z.number()), Error: z.number(), Adjustment: z.number(), Height: z.number() })
  .transform((each): Coordinate => ({
    vec: each.Vec,
    error: each.Error,
    adjustment: each.Adjustment,
    height: each.Height,
  }));
const placed = z.array(z.object({ Node: z.string(), Coord: coordinate }));

/** The responses that distances are made of, by their paths. */
export const networkForms = {
  '/v1/coordinate/nodes': placed,
  '/v1/coordinate/datacenters': z.array(z.object({ Datacenter: z.string(), Coordinates: placed.nullable() })),
  '/v1/catalog/service/consul': z.array(
    z.object({ Node: z.string(), Address: z.string(), ServicePort: z.number() }),
  ),
  '/v1/status/leader': z.string(),
} as const;

export interface Network {
  readonly datacenter: string;
  readonly nodes: z.infer<typeof placed>;
  readonly datacenters: z.infer<(typeof networkForms)['/v1/coordinate/datacenters']>;
  readonly servers: z.infer<(typeof networkForms)['/v1/catalog/service/consul']>;
  /** `host:port` */
  readonly leader: string;
}

/**
 * A write to Consul goes to the leader, which waits for a majority. With servers in A, B and C and the leader in A, a client in
 * C pays C-A and then the shorter of A-B and A-C. A write to a gateway pays only the way to the key's owner.
 */
export function distancesOf(network: Network): Distances {
  const coordinates = new Map(network.nodes.map(({ Node, Coord }) => [Node, Coord]));
  const leader = network.servers.find(({ Address, ServicePort }) =>
    [Address, `[${Address}]`].some((host) => network.leader === `${host}:${ServicePort}`),
  )?.Node;
  const between = (a: string | undefined, b: string): number | null => {
    const [from, to] = [coordinates.get(a ?? ''), coordinates.get(b)];
    if (from === undefined || to === undefined) return null;
    return a === b ? 0 : roundTripMs(from, to);
  };
  const servers = network.servers.map(({ Node }) => ({ node: Node, toLeaderMs: between(leader, Node) }));
  const known = servers.flatMap(({ toLeaderMs }) => toLeaderMs ?? []).toSorted((a, b) => a - b);
  const quorumMs = known[Math.floor(servers.length / 2)] ?? known.at(-1) ?? 0;
  const datacenters = otherDatacenters(network);
  if (leader === undefined || !coordinates.has(leader))
    return { leader: null, servers, quorumMs, sites: [], datacenters };

  const serverNames = new Set(servers.map(({ node }) => node));
  const members = new Map<string, string[]>();
  for (const node of new Set([leader, ...serverNames, ...coordinates.keys()])) {
    if (!coordinates.has(node)) continue;
    const around = [...members.keys()].find((each) => (between(each, node) ?? Infinity) <= siteMs);
    if (around === undefined) members.set(node, [node]);
    else members.get(around)?.push(node);
  }
  const sites = [...members].map(([around, nodes]): Site => {
    const toLeaderMs = median(nodes.map((node) => between(leader, node) ?? 0));
    const withinMs = median(nodes.map((node) => between(around, node) ?? 0));
    return {
      around,
      nodes: nodes.length,
      servers: nodes.filter((node) => serverNames.has(node)).length,
      toLeaderMs,
      writeNowMs: tenths(toLeaderMs + quorumMs + commitMs),
      writeOwnKeyMs: tenths(withinMs + commitMs),
      writeLeaderSiteKeyMs: tenths(toLeaderMs + commitMs),
    };
  });
  return { leader, servers, quorumMs, sites, datacenters };
}

function otherDatacenters({ datacenter, datacenters }: Network): Distances['datacenters'] {
  const own = datacenters.find(({ Datacenter }) => Datacenter === datacenter)?.Coordinates?.[0];
  return datacenters.flatMap(({ Datacenter: name, Coordinates: servers }) =>
    own === undefined || name === datacenter || servers === null || servers.length === 0
      ? []
      : [{ name, roundTripMs: median(servers.map(({ Coord }) => roundTripMs(own.Coord, Coord))) }],
  );
}

function roundTripMs(a: Coordinate, b: Coordinate): number {
  return tenths(1000 * vivaldiSeconds(a, b));
}

function tenths(ms: number): number {
  return Math.round(ms * 10) / 10;
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;
}
