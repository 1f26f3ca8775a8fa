/**
 * The mass-delete breaker. If more than 50 keys and more than 5 % of the keys are to be deleted, the user must allow it. This is
 * measured for each leaf and for the whole run. Otherwise a Consul that has lost all keys would pass one small leaf at a time.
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
