import { groupBy } from '../report/counts.ts';
import type { Constraints } from './constraints.ts';
import type { LockFolder, PlacedRow } from './lock-regions.ts';
import type { RemotePrefix } from '../report/usage/usage-model.ts';

// Which prefixes the suggested zones leave outside a region that needs their owner, and why. `grapevine status` names the same ones
// as the cost of a cut.

export interface RemoteInput extends Pick<Constraints, 'staying' | 'keptBy' | 'mayCover'> {
  readonly rows: readonly PlacedRow[];
  readonly folders: readonly LockFolder[];
  /** The sets of prefixes that requests have written together. */
  readonly tied: readonly (readonly string[])[];
  /** The same, joined with the folders of programs. */
  readonly groups: readonly (readonly string[])[];
  /** In the suggested layout. */
  readonly ownerRegion: (prefix: string) => string;
  /** By region: the gateway or group that would get its zones. */
  readonly candidates: ReadonlyMap<string, string>;
  /** Shortens the list before the reasons are added, since each reason of a tie names all its other prefixes. */
  readonly listed: <T>(list: readonly T[]) => readonly T[];
}

interface Need {
  readonly prefix: string;
  readonly region: string;
  readonly writes: number;
  readonly requests: number;
}

/** The busiest first. Each prefix is listed once, for the other region that needs it most. */
export function remotePrefixes(input: RemoteInput): readonly RemotePrefix[] {
  const { staying, keptBy, mayCover, ownerRegion, candidates } = input;
  const needs = needsOf(input);
  const writers = Map.groupBy(
    needs.filter(({ writes }) => writes > 0),
    ({ prefix }) => prefix,
  );
  const [tieOf, groupOf] = [byMember(input.tied), byMember(input.groups)];
  const stayingLocks = new Set(staying.map(({ prefix }) => prefix));

  const reasonOf = ({ prefix, region, writes }: Need): Pick<RemotePrefix, 'why' | 'others'> => {
    if (prefix === '') return { why: 'top-level', others: [] };
    if (!candidates.has(region)) return { why: 'far', others: [] };
    const tie = tieOf.get(prefix);
    if (tie !== undefined) return { why: 'tied', others: tie.filter((other) => other !== prefix) };
    const lock = stayingLocks.has(prefix) ? prefix : keptBy.get(prefix);
    if (lock === prefix) return { why: 'lock', others: [] };
    if (lock !== undefined) return { why: 'holder', others: [lock] };
    if (writes === 0) return { why: 'read', others: [] };
    const isShared = (groupOf.get(prefix) ?? [prefix]).some(
      (each) => keptBy.has(each) || writers.get(each)?.some((other) => other.region !== region) === true,
    );
    return { why: isShared || !mayCover(prefix, region) ? 'shared' : 'few', others: [] };
  };

  const remote = needs
    .filter(({ prefix, region }) => region !== ownerRegion(prefix))
    .toSorted((a, b) => b.requests - a.requests);
  return input.listed(groupBy(remote, ({ prefix }) => prefix)).map(([need]) => {
    const { why, others } = reasonOf(need);
    const { prefix, region } = need;
    // Keys at the top level move only with the root zone.
    const to = [prefix, ...(why === 'tied' ? others : [])].includes('') ? undefined : candidates.get(region);
    return { prefix, region: ownerRegion(prefix), usedFrom: region, why, others, to };
  });
}

/** Writes and consistent reads need the owner, and so do the holder of a lock and its standbys. */
function needsOf({ rows, folders }: RemoteInput): readonly Need[] {
  const all = [
    ...rows.map(({ prefix, region, uses }) => ({
      prefix,
      region,
      writes: uses.writes,
      requests: uses.writes + uses.consistent,
    })),
    ...folders.flatMap(({ prefix, users }) =>
      users.map((region) => ({ prefix, region, writes: 1, requests: 1 })),
    ),
  ];
  return groupBy(
    all.filter(({ requests }) => requests > 0),
    ({ prefix, region }) => `${region}\n${prefix}`,
  ).map((same) =>
    same.reduce((a, b) => ({ ...a, writes: a.writes + b.writes, requests: a.requests + b.requests })),
  );
}

function byMember(groups: readonly (readonly string[])[]): ReadonlyMap<string, readonly string[]> {
  return new Map(groups.flatMap((group) => group.map((prefix) => [prefix, group] as const)));
}
