/** What a gateway knows when a client waits with an index. */
export interface IndexFacts {
  /** Index of the present response, not above that of the client. */
  readonly answered: number | bigint;
  /** The highest index that this gateway has shown. */
  readonly highest: number;
  /** Whether there are other gateways, which clients may have asked before. */
  readonly hasPeers: boolean;
  /** Whether the client may have its index from a copy in another datacenter, or from the home of a copy in this one. */
  readonly mayBeForeign?: boolean | undefined;
  readonly nowMs: number;
}

/**
 * After this time a change is taken to have reached every gateway, in milliseconds. Guess: some times the delay of a
 * lost packet that is sent again over a WAN.
 */
export const settledAfterMs = 5000;

/** The wait of an index that may come from another datacenter. It only keeps a client from asking in a loop. */
const foreignMs = 1000;

/**
 * How long a blocking query may wait with the index that its client brought, in milliseconds: 0 means not at all.
 *
 * An index belongs to one gateway, and a client behind a load balancer brings that of another. Then its response may lack
 * a change that this gateway's present response has, and nothing would end its wait. So such a wait is short, but not so
 * short that a client asks in a loop. Two gateways may even show different responses under one index, while changes are
 * on their way between them. So an index that equals the present one counts once it is older than that. A short wait goes
 * on if the index has proved to be common to all gateways by its end: see `FreshnessPort.isCommonIndex`.
 */
export function waitMsMax(
  index: number | bigint,
  { answered, highest, hasPeers, mayBeForeign, nowMs }: IndexFacts,
): number {
  // oxlint-disable-next-line eqeqeq -- number and bigint indexes compare by value
  const differs = index != answered;
  if (!hasPeers) return index > highest ? 0 : differs && mayBeForeign === true ? foreignMs : Infinity;
  if (differs) return settledAfterMs;
  const ageMs = nowMs - Number(index) / 1000;
  return ageMs >= settledAfterMs ? Infinity : settledAfterMs - Math.max(0, ageMs);
}
