import { hostName } from '../../../compat/incident/client-host.ts';
import { usagePrefix, watches, type UsageRow } from '../../../compat/incident/clients/usage.ts';
import { groupBy } from '../counts.ts';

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

export function lockFolders(rows: readonly PlacedRow[], locks: readonly PlacedLock[]): readonly LockFolder[] {
  const rowsAt = mapBy(rows, ({ prefix }) => prefix);
  const rowsOfClient = mapBy(rows, clientId);
  const rowsOfNode = mapBy(rows, ({ host = '' }) => hostName(host).toLowerCase());
  const heldAt = mapBy(locks, ({ key }) => usagePrefix(key));
  const folded = rows.filter(({ isFolded }) => isFolded === true);
  const prefixes = [
    ...new Set([...heldAt.keys(), ...rows.flatMap(({ prefix, uses }) => (uses.locks > 0 ? prefix : []))]),
  ];

  /** The rows of the clients that take the locks of a folder. */
  const rowsOfHolders = (prefix: string): readonly PlacedRow[] => {
    const nodes = new Set(heldAt.get(prefix)?.flatMap(({ node }) => node?.toLowerCase() ?? []));
    const here = (rowsAt.get(prefix) ?? []).filter(
      ({ host = '', uses }) => uses.locks > 0 || nodes.has(hostName(host).toLowerCase()),
    );
    if (here.length === 0) return [...nodes].flatMap((node) => rowsOfNode.get(node) ?? []);
    return [...new Set(here.map(clientId))].flatMap((client) => rowsOfClient.get(client) ?? []);
  };

  return prefixes.map((prefix) => {
    const held = heldAt.get(prefix) ?? [];
    const holders = [...new Set(held.flatMap(({ region }) => region ?? []))];
    const around = [...(rowsAt.get(prefix) ?? []), ...folded.filter((row) => prefix.startsWith(row.prefix))];
    const users = [
      ...holders,
      ...around
        .filter((row) => row.uses.locks > 0 || (held.length > 0 && usesFolder(row)))
        .map(({ region }) => region),
      // Each member of Patroni, and each contender of a semaphore, holds a lock of its own below the leader's folder.
      ...(held.length === 0 || prefix === ''
        ? []
        : locks.flatMap(({ key, region }) => (key.startsWith(prefix) ? (region ?? []) : []))),
    ];
    // One host may run several programs. Each prefix belongs to the lock that is nearest to it in the tree of keys.
    const ofHolders = rowsOfHolders(prefix);
    const sessions = new Set(held.map(({ session }) => session));
    const rivals = ofHolders
      .map((row) => row.prefix)
      .filter(
        (other) =>
          other !== prefix && heldAt.get(other)?.every(({ session }) => !sessions.has(session)) === true,
      );
    const isOwn = (written: string): boolean =>
      rivals.every(
        (rival) => commonFolder([rival, written]).length <= commonFolder([prefix, written]).length,
      );
    const written = [
      ...ofHolders.flatMap((row) => (row.uses.writes > 0 && isOwn(row.prefix) ? row.prefix : [])),
      ...locks.flatMap(({ key, session }) => (sessions.has(session) ? usagePrefix(key) : [])),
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
