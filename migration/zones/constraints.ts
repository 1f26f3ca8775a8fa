import { parentPrefix, type Tie } from '../../compat/incident/clients/usage.ts';
import { groupBy } from '../report/counts.ts';
import { clientId, commonFolder, strayWritesMax, type LockFolder, type PlacedRow } from './lock-regions.ts';
import type { UsageSummary } from '../report/usage/usage-model.ts';
import { ownerOf, type LayoutInput, type Ownership } from './zone-layout.ts';

// What a layout of zones must keep, besides the ties that were seen: programs stay whole, locks go with their holders, and a lock
// with a standby in another region stays where it is.

export interface ConstraintsInput {
  readonly rows: readonly PlacedRow[];
  readonly folders: readonly LockFolder[];
  readonly zones: readonly Ownership[];
  readonly regionOf: (owner: string | undefined) => string;
  /** Regions with a gateway that has not counted for long enough to have seen a standby. */
  readonly unobserved: readonly string[];
}

export interface Constraints extends Pick<LayoutInput, 'pinned' | 'pulled' | 'mayCover'> {
  /** The folders of programs, as further ties. */
  readonly programs: readonly Tie[];
  readonly staying: NonNullable<UsageSummary['staying']>;
  /** For each pinned prefix, the folder of the lock that keeps it where it is. */
  readonly keptBy: ReadonlyMap<string, string>;
}

/** Consul's guide puts the lock of every program at `service/NAME/leader`, and Patroni does so too. */
const sharedFolders: ReadonlySet<string> = new Set(['', 'service/']);

export function constraintsOf({ rows, folders, zones, regionOf, unobserved }: ConstraintsInput): Constraints {
  const ownerRegion = (prefix: string): string => regionOf(ownerOf(zones, prefix));
  const whyStays = ({
    prefix,
    holders,
    users,
  }: LockFolder): 'standby' | 'unobserved' | 'top-level' | undefined => {
    if (users.length > 1) return 'standby';
    if (holders.length === 0 || holders[0] === ownerRegion(prefix)) return undefined;
    if (prefix === '') return 'top-level';
    return unobserved.some((region) => region !== holders[0]) ? 'unobserved' : undefined;
  };
  const stays = folders.flatMap((folder) => {
    const why = whyStays(folder);
    return why === undefined ? [] : { ...folder, why };
  });
  const keptBy = new Map([
    ...stays.flatMap(({ prefix, written }) => written.map((each) => [each, prefix] as const)),
    ...stays.map(({ prefix }) => [prefix, prefix] as const),
  ]);
  const pinned = new Set(keptBy.keys());
  const free = folders.filter(({ prefix, holders }) => holders.length === 1 && !pinned.has(prefix));
  const pulled = new Map(free.map(({ prefix, holders }) => [prefix, holders[0] ?? '']));

  // Each prefix that is in use has the regions to which a zone around it may go.
  const written = rows.filter(({ uses }) => uses.writes > 0);
  const claims = new Map<string, readonly string[]>([
    ...groupBy(written, ({ prefix }) => prefix).map(
      (same) => [same[0]?.prefix ?? '', same.map(({ region }) => region)] as const,
    ),
    ...[...pulled].map(([prefix, region]) => [prefix, [region]] as const),
    ...[...pinned].map((prefix) => [prefix, [ownerRegion(prefix)]] as const),
  ]);
  const own = new Set(zones.map(({ prefix }) => prefix));
  const allowed = new Map<string, readonly string[]>();
  for (const [prefix, regions] of claims) {
    // A zone that exists is not affected by what happens above it.
    for (let at = prefix; at !== '' && !own.has(at);) {
      at = parentPrefix(at);
      allowed.set(
        at,
        [...new Set(allowed.get(at) ?? regions)].filter((region) => regions.includes(region)),
      );
    }
  }
  const mayCover = (folder: string, region: string): boolean =>
    !sharedFolders.has(folder) && (allowed.get(folder)?.includes(region) ?? true);

  /** Ties a program's prefixes to their common folder, or where that has a sibling program, to the folders below it. */
  const widened = (prefixes: readonly string[], region: string): readonly Tie[] => {
    if (prefixes.length < 2) return [];
    const folder = commonFolder(prefixes);
    const foreign = written.filter((row) => row.region !== region && row.prefix.startsWith(folder));
    const isShared = foreign.reduce((sum, { uses }) => sum + uses.writes, 0) > strayWritesMax;
    if (mayCover(folder, region) && !pinned.has(folder) && !isShared)
      return [{ prefixes: [folder, ...prefixes], trees: [] }];
    const below = prefixes.filter((prefix) => prefix !== folder);
    return groupBy(below, (prefix) => prefix.slice(0, prefix.indexOf('/', folder.length) + 1)).flatMap(
      (same) => widened(same, region),
    );
  };
  const writers = groupBy(written, (row) => `${row.region} ${clientId(row)}`).map((same) => ({
    region: same[0]?.region ?? '',
    prefixes: same.map(({ prefix }) => prefix),
  }));
  const holders = free.map((folder) => ({ region: folder.holders[0] ?? '', prefixes: folder.written }));
  // Thousands of hosts may run the same program.
  const distinct = new Map(
    [...writers, ...holders].map(({ region, prefixes }) => {
      const movable = [...new Set(prefixes)].filter((prefix) => !pinned.has(prefix)).toSorted();
      return [JSON.stringify([region, movable]), { region, movable }];
    }),
  );
  return {
    pinned,
    keptBy,
    pulled,
    mayCover,
    programs: [...distinct.values()].flatMap(({ region, movable }) => widened(movable, region)),
    staying: stays
      .filter(({ prefix, holders: regions, users }) =>
        (regions.length > 0 ? regions : users).some((region) => region !== ownerRegion(prefix)),
      )
      .map(({ prefix, users, why }) => ({ prefix, region: ownerRegion(prefix), users: [...users], why })),
  };
}
