import { hostName } from '../../compat/incident/client-host.ts';
import { usagePrefix, watches, type UsageRow } from '../../compat/incident/clients/usage.ts';
import { forEach, type Steps } from '../../src/kernel/steps.ts';
import { groupBy } from '../report/counts.ts';

// Where locks belong. A leader writes once, often before the gateways were started, so a held lock counts by itself.

/** A row of counts, with the region where its client is now. */
export type PlacedRow = UsageRow & { readonly gateway: string; readonly region: string };

export interface PlacedLock {
  readonly key: string;
  readonly session: string;
  /** Those of the holder, where they are known. */
  readonly node: string | undefined;
  readonly region: string | undefined;
}

/** The locks of one folder. */
export interface LockFolder {
  readonly prefix: string;
  /** The regions of their holders. */
  readonly holders: readonly string[];
  /** All regions that hold them, contend for them or watch them. With more than one, the folder stays where it is. */
  readonly users: readonly string[];
  /** The prefixes that the holders write, or that depend on these locks. */
  readonly written: readonly string[];
}

/** More writes than these are no longer stray ones. */
export const strayWritesMax = 5;

export const clientId = ({ accessor, host, address }: UsageRow): string => `${accessor} ${host ?? address}`;

/** What the held locks of one folder have in common. */
interface HeldFolder {
  /** Those of the holders, in lower case. */
  readonly nodes: Set<string>;
  readonly regions: Set<string>;
  /** The regions of the holders in this folder and in all below it. */
  readonly regionsBelow: Set<string>;
  /** The folders in which a session of this one holds a lock. */
  readonly sharingSessions: Set<string>;
}

export type HeldFolders = ReadonlyMap<string, HeldFolder>;

/** Sums up the locks by their folders. It may pause, since every key can have a lock. */
export function* heldFolders(locks: Iterable<PlacedLock>): Steps<HeldFolders> {
  const folders = new Map<string, HeldFolder>();
  const ofSession = new Map<string, Set<string>>();
  yield* forEach(locks, ({ key, session, node, region }) => {
    const prefix = usagePrefix(key);
    const folder = folders.get(prefix) ?? {
      nodes: new Set(),
      regions: new Set(),
      regionsBelow: new Set(),
      sharingSessions: new Set(),
    };
    folders.set(prefix, folder);
    if (node !== undefined) folder.nodes.add(node.toLowerCase());
    if (region !== undefined) folder.regions.add(region);
    ofSession.set(session, (ofSession.get(session) ?? new Set<string>()).add(prefix));
  });
  for (const prefixes of ofSession.values())
    yield* forEach(prefixes, (prefix) => {
      for (const other of prefixes) folders.get(prefix)?.sharingSessions.add(other);
    });
  yield* forEach(folders, ([prefix, { regions }]) => {
    for (let end = prefix.indexOf('/'); end >= 0; end = prefix.indexOf('/', end + 1))
      for (const region of regions) folders.get(prefix.slice(0, end + 1))?.regionsBelow.add(region);
  });
  return folders;
}

export function lockFolders(rows: readonly PlacedRow[], heldAt: HeldFolders): readonly LockFolder[] {
  const rowsAt = mapBy(rows, ({ prefix }) => prefix);
  const rowsOfClient = mapBy(rows, clientId);
  const rowsOfNode = mapBy(rows, ({ host = '' }) => hostName(host).toLowerCase());
  const folded = rows.filter(({ isFolded }) => isFolded === true);
  const prefixes = [
    ...new Set([...heldAt.keys(), ...rows.flatMap(({ prefix, uses }) => (uses.locks > 0 ? prefix : []))]),
  ];

  /** The rows of the clients that take the locks of a folder. */
  const rowsOfHolders = (prefix: string): readonly PlacedRow[] => {
    const nodes = heldAt.get(prefix)?.nodes ?? new Set<string>();
    const here = (rowsAt.get(prefix) ?? []).filter(
      ({ host = '', uses }) => uses.locks > 0 || nodes.has(hostName(host).toLowerCase()),
    );
    if (here.length === 0) return [...nodes].flatMap((node) => rowsOfNode.get(node) ?? []);
    return [...new Set(here.map(clientId))].flatMap((client) => rowsOfClient.get(client) ?? []);
  };

  return prefixes.map((prefix) => {
    const held = heldAt.get(prefix);
    const holders = [...(held?.regions ?? [])];
    const around = [...(rowsAt.get(prefix) ?? []), ...folded.filter((row) => prefix.startsWith(row.prefix))];
    const users = [
      ...holders,
      ...around
        .filter((row) => row.uses.locks > 0 || (held !== undefined && usesFolder(row)))
        .map(({ region }) => region),
      // Each member of Patroni, and each contender of a semaphore, holds a lock of its own below the leader's folder.
      ...(held?.regionsBelow ?? []),
    ];
    // One host may run several programs. Each prefix belongs to the lock that is nearest to it in the tree of keys.
    const ofHolders = rowsOfHolders(prefix);
    const rivals = ofHolders
      .map((row) => row.prefix)
      .filter((other) => other !== prefix && heldAt.has(other) && held?.sharingSessions.has(other) !== true);
    const isOwn = (written: string): boolean =>
      rivals.every(
        (rival) => commonFolder([rival, written]).length <= commonFolder([prefix, written]).length,
      );
    const written = [
      ...ofHolders.flatMap((row) => (row.uses.writes > 0 && isOwn(row.prefix) ? row.prefix : [])),
      ...(held?.sharingSessions ?? []),
    ];
    return {
      prefix,
      holders,
      users: [...new Set(users)].toSorted(),
      written: [...new Set([prefix, ...written])],
    };
  });
}

function usesFolder(row: UsageRow): boolean {
  return row.uses.writes > strayWritesMax || watches(row);
}

/** The longest folder that has all of the prefixes; '' if there is none. */
export function commonFolder([first = '', ...others]: readonly string[]): string {
  let end = first.length;
  for (const other of others) while (!other.startsWith(first.slice(0, end))) end -= 1;
  return first.slice(0, end === 0 ? 0 : first.lastIndexOf('/', end - 1) + 1);
}

function mapBy<T>(all: readonly T[], keyOf: (item: T) => string): ReadonlyMap<string, readonly T[]> {
  return new Map(groupBy(all, keyOf).map((same) => [keyOf(same[0]), same]));
}
