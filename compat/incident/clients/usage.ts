// How clients use keys, as one gateway has counted it.

/** `reads` and `writes` are of all requests; the others say how many of these were made in which way. */
export const usageKinds = [
  'reads',
  'consistent',
  'stale',
  'blocking',
  'writes',
  'locks',
  'transactions',
] as const;
export type UsageKind = (typeof usageKinds)[number];
export type Uses = Record<UsageKind, number>;

/** What one client did with the keys under a prefix. */
export interface UsageRow {
  /** '': no token applies, or the anonymous one. */
  readonly accessor: string;
  readonly address: string;
  readonly prefix: string;
  readonly uses: Uses;
  /** A result of `clientHost`. */
  readonly host?: string | undefined;
  /** The row also has requests for deeper prefixes. */
  readonly isFolded?: boolean | undefined;
  /** The time since the last request, in whole minutes. */
  readonly idleMs?: number | undefined;
}

/** Prefixes that one request wrote together, so they need one owner. The request deleted everything below `trees`. */
export interface Tie {
  readonly prefixes: readonly string[];
  readonly trees: readonly string[];
}

export interface Usage {
  readonly rows: readonly UsageRow[];
  readonly ties: readonly Tie[];
  /** There were more ties than are kept. */
  readonly isTieLost: boolean;
}

/** Keys are counted under their first this many segments, and under no longer prefix than this. */
const [depthMax, prefixLengthMax] = [3, 256];
/** A gateway accepts no more than these from another one. */
export const [rowsMax, tiesMax] = [8_192, 1_024];

/** A standby asks at least every ten minutes, which is the longest wait of a blocking query. */
const standbyIdleMsMax = 15 * 60_000;
/** This many reads are no longer an operator's look. */
const pollsMin = 3;

/** Whether a client keeps reading a prefix, as the standby of a lock there does. */
export function watches({ uses, idleMs = 0 }: UsageRow): boolean {
  return idleMs <= standbyIdleMsMax && (uses.blocking > 0 || uses.reads >= pollsMin);
}

export function noUses(): Uses {
  return { reads: 0, consistent: 0, stale: 0, blocking: 0, writes: 0, locks: 0, transactions: 0 };
}

export function addUses(into: Uses, more: Uses): void {
  for (const kind of usageKinds) into[kind] += more[kind];
}

/** The prefix under which a key is counted: it ends in a slash, or is empty. */
export function usagePrefix(key: string): string {
  let end = 0;
  for (let depth = 0; depth < depthMax; depth += 1) {
    const slash = key.indexOf('/', end);
    if (slash < 0 || slash >= prefixLengthMax) break;
    end = slash + 1;
  }
  return key.slice(0, end);
}

/** `a/` for `a/b/`, and empty for `a/`. */
export function parentPrefix(prefix: string): string {
  return prefix.length < 2 ? '' : prefix.slice(0, prefix.lastIndexOf('/', prefix.length - 2) + 1);
}
