import { inPlace } from '../../compat/incident/clients/cut-text.ts';
import { count } from '../../compat/text/format.ts';
import { groupBy } from '../report/counts.ts';
import { hostName } from '../../compat/incident/client-host.ts';
import { constraintsOf } from './constraints.ts';
import { lockFolders, type HeldFolders, type PlacedRow as Row } from './lock-regions.ts';
import { addUses, noUses, type Usage } from '../../compat/incident/clients/usage.ts';
import { remotePrefixes } from './remote-prefixes.ts';
import type { UsageSummary } from '../report/usage/usage-model.ts';
import { candidatesOf, ownerOf, suggestZones, tiedGroups, type Ownership } from './zone-layout.ts';

/** What one gateway has counted. */
export interface GatewayUsage extends Usage {
  readonly gateway: string;
  /** The start of its process. */
  readonly sinceMs: number;
  /** When it began to count, which may be before a restart. */
  readonly countedSinceMs: number;
}

export interface FleetFacts {
  readonly present: readonly Ownership[];
  /** By the name of a gateway or group. */
  readonly regions: ReadonlyMap<string, string>;
  /** The names of each group's servers. */
  readonly servers: ReadonlyMap<string, readonly string[]>;
  /** The region where a host is now. Any other client is in the region of the gateway that it asks. */
  readonly regionOfNode: (node: string) => string | undefined;
  readonly locks: HeldFolders;
  readonly nowMs: number;
}

/** Patroni's standby asks every ten seconds by default. */
const observedMsMin = 30_000;

const listedMax = 200;

export function summarizeUsage(told: readonly GatewayUsage[], fleet: FleetFacts): UsageSummary {
  const { present, regions, servers, regionOfNode, locks, nowMs } = fleet;
  const regionOf = (gateway: string | undefined): string => regions.get(gateway ?? '') ?? '';
  const rows = told.flatMap(({ gateway, rows: own }) =>
    own.map((row) => ({
      ...row,
      gateway,
      region: regionOfNode(hostName(row.host ?? '')) ?? regionOf(gateway),
    })),
  );
  const written = rows.filter(({ uses }) => uses.writes > 0);
  const folders = lockFolders(rows, locks);
  const known = [...new Set([...written, ...folders].map(({ prefix }) => prefix))];
  const seen = told.flatMap(({ ties }) => ties);
  const unobserved = told.flatMap(({ gateway, sinceMs }) =>
    nowMs - sinceMs < observedMsMin ? regionOf(gateway) : [],
  );
  const { programs, staying, ...constraints } = constraintsOf({
    rows,
    folders,
    zones: present,
    regionOf,
    unobserved,
  });
  const layout = {
    ...constraints,
    writes: written.map(({ prefix, gateway, region, uses }) => ({
      prefix,
      gateway,
      region,
      writes: uses.writes,
    })),
    groups: tiedGroups([...seen, ...programs], known),
    zones: present,
    regions,
    preferred: [...servers.keys()],
  };
  const zones = suggestZones(layout);
  const suggested = [...present, ...zones];
  const ownerRegion = (prefix: string): string => regionOf(ownerOf(suggested, prefix));
  const tied = tiedGroups(seen, known);
  const sinceMs = Math.min(...told.map((each) => each.countedSinceMs));
  const all = writesOf(written);
  const localShare = (owners: readonly Ownership[]): number =>
    all === 0
      ? 1
      : writesOf(written.filter(({ prefix, region }) => regionOf(ownerOf(owners, prefix)) === region)) / all;
  const notes: string[] = [];
  const listed = <T>(what: string, list: readonly T[]): T[] => {
    if (list.length > listedMax) notes.push(`Only ${listedMax} of ${count(list.length)} ${what} are listed.`);
    return list.slice(0, listedMax);
  };
  const isComplete = !told.some(({ isTieLost }) => isTieLost);
  if (!isComplete)
    notes.push(
      'There were more kinds of transactions than are kept: check that the suggested zones split none. To count anew, stop the gateways and delete usage.json in their data_dir.',
    );
  return {
    since: new Date(sinceMs).toISOString(),
    observedMs: Math.max(0, Math.round(nowMs - sinceMs)),
    writes: all,
    localShare: { present: localShare(present), suggested: localShare(suggested) },
    zones: zones.map((zone) => ({ ...zone, region: regionOf(zone.owner) })),
    staying: listed('staying locks', staying),
    remote: remotePrefixes({
      ...layout,
      rows,
      folders,
      staying,
      tied,
      ownerRegion,
      candidates: candidatesOf(layout),
      listed: (list) => listed('prefixes that other regions use', list),
    }),
    shared: listed('shared prefixes', sharedOf(written)),
    tied: listed(
      'ties',
      tied.map(outermost).filter((group) => group.length > 1),
    ),
    affected: listed(
      'affected clients',
      affectedOf(
        rows,
        ownerRegion,
        (prefix, a, b) =>
          a === b || [a, b].every((name) => servers.get(ownerOf(suggested, prefix) ?? '')?.includes(name)),
      ),
    ),
    clients: listed('pairs of client and prefix', clientsOf(rows)),
    isComplete,
    notes,
  };
}

function writesOf(rows: readonly Row[]): number {
  return rows.reduce((sum, { uses }) => sum + uses.writes, 0);
}

/** The prefixes of a sorted group that lie in no other one, unless that leaves only one. */
function outermost(group: readonly string[]): string[] {
  const outer = group.filter(
    (prefix) => !group.some((other) => other !== prefix && prefix.startsWith(other)),
  );
  return (outer.length > 1 ? outer : group).slice(0, 20);
}

function sharedOf(written: readonly Row[]): UsageSummary['shared'] {
  return groupBy(written, ({ prefix }) => prefix)
    .toSorted((a, b) => writesOf(b) - writesOf(a))
    .map((same) => ({
      prefix: same[0]?.prefix ?? '',
      writes: groupBy(same, ({ region }) => region)
        .map((ofRegion) => ({ region: ofRegion[0]?.region ?? '', writes: writesOf(ofRegion) }))
        .toSorted((a, b) => b.writes - a.writes),
    }))
    .filter(({ writes }) => writes.length > 1);
}

function clientsOf(rows: readonly Row[]): UsageSummary['clients'] {
  return groupBy(rows, ({ accessor, address, region, prefix }) =>
    JSON.stringify([accessor, address, region, prefix]),
  )
    .flatMap((same) => {
      const uses = noUses();
      for (const row of same) addUses(uses, row.uses);
      return same
        .slice(0, 1)
        .map(({ accessor, address, region, prefix }) => ({ accessor, address, region, prefix, uses }));
    })
    .toSorted((a, b) => b.uses.reads + b.uses.writes - a.uses.reads - a.uses.writes);
}

/** `ownerRegion`: where the keys under a prefix are owned in the suggested layout. `readsOwnWrites`: whether a write at one gateway shows at once at another. */
function affectedOf(
  rows: readonly Row[],
  ownerRegion: (prefix: string) => string,
  readsOwnWrites: (prefix: string, writer: string, reader: string) => boolean,
): UsageSummary['affected'] {
  return groupBy(rows, ({ accessor, address }) => `${accessor} ${address}`).flatMap((own) => {
    const readers = groupBy(
      own.filter(({ uses }) => uses.reads > uses.consistent),
      ({ prefix }) => prefix,
    );
    const readersOf = new Map(readers.map((same) => [same[0]?.prefix, same]));
    return own.flatMap(({ accessor, address, prefix, gateway, region, uses }) => {
      const reader =
        uses.writes > 0
          ? readersOf.get(prefix)?.find((each) => !readsOwnWrites(prefix, gateway, each.gateway))
          : undefined;
      const owner = uses.consistent + uses.locks > 0 ? ownerRegion(prefix) : region;
      const found = [
        reader !== undefined && {
          reliesOn: 'own-writes',
          text: `writes through ${gateway} and reads through ${reader.gateway}, so it may miss its own write: use one gateway, or ?consistent`,
        },
        owner !== region &&
          uses.consistent > 0 && {
            reliesOn: 'consistent-reads',
            text: `reads with ?consistent ${inPlace(region)}, which will need the owner in ${owner} and a round trip to it`,
          },
        owner !== region &&
          uses.locks > 0 && {
            reliesOn: 'locks',
            text: `takes locks ${inPlace(region)}, which will need the owner in ${owner}`,
          },
      ];
      return found.flatMap((each) => (each === false ? [] : [{ accessor, address, prefix, ...each }]));
    });
  });
}
