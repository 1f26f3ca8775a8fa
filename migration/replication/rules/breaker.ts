/**
 * The mass-delete breaker: more deletes than 50 and than 5 % of the keys wait until the user allows them. That is measured per
 * leaf and for the whole run: a source that lost everything would pass leaf by leaf where leaves are small.
 */
export type DeleteTally = {
  /** Keys that the target had, in the leaves that were compared so far. */
  readonly live: number;
  /** Deletes let through so far. */
  readonly deleted: number;
};

export const emptyTally: DeleteTally = { live: 0, deleted: 0 };

export const breakerFloor = 50;
export const breakerShare = 0.05;

export function tripsBreaker(deletes: number, live: number): boolean {
  return deletes > Math.max(breakerFloor, live * breakerShare);
}

/** Whether the deletes of a leaf trip the breaker, and the next tally for either answer of the user. */
export function weighDeletes(
  tally: DeleteTally,
  leaf: { readonly deletes: number; readonly live: number },
): { readonly trips: boolean; readonly allowed: DeleteTally; readonly withheld: DeleteTally } {
  const live = tally.live + leaf.live;
  const allowed = { live, deleted: tally.deleted + leaf.deletes };
  const trips =
    leaf.deletes > 0 &&
    (tripsBreaker(leaf.deletes, leaf.live) || tripsBreaker(allowed.deleted, allowed.live));
  return { trips, allowed, withheld: { live, deleted: tally.deleted } };
}
