/**
 * What is known of the way to one peer, from what was sent there. Made on first use: most pairs never exchange entries.
 */
export interface Link {
  /** Undefined until measured. */
  estimate: Estimate | undefined;
  /** Bytes sent and not acknowledged yet. */
  unackedBytes: number;
  /** Losses since the last acknowledgement. */
  failures: number;
  /** Until then other relays are preferred. */
  avoidedUntilMs: number;
}

/** Smoothed round trip and its variation (RFC 6298). */
interface Estimate {
  srttMs: number;
  varMs: number;
}

/** A peer, with the round trip that membership measured or estimates. */
interface Destination {
  readonly id: string;
  readonly region: string;
  readonly rttMs: number;
}

/** Slack on top of a measured round trip: time for the receiver's commit, and for gathering acknowledgements. */
const slackMsMin = 15;
/** The same where the round trip is that of the peer's region: its members are not all equally far. */
const regionSlackMsMin = 25;
/** The same where the round trip is an estimate of membership. */
const estimateSlackMs = 30;
const rtoMsMax = 4000;
/** Timeouts of a sync follow the round trip. A longer one shows that one of the two gateways was frozen. */
const rttMsMax = 10_000;

/**
 * After two losses in a row, other relays are preferred for this long. By then membership knows whether the peer is alive.
 */
const avoidMs = 3000;
const failuresUntilAvoided = 2;

/**
 * Round trips and retransmission timeouts per peer, smoothed as in TCP but with a smaller floor: a loss inside a
 * datacenter should be repaired within milliseconds, and a needless copy costs little. Where nothing was measured to a
 * peer, what was measured to its region stands in, then the estimate of membership.
 */
export class Links {
  readonly #links = new Map<string, Link>();
  readonly #regions = new Map<string, Estimate>();

  get(id: string): Link | undefined {
    return this.#links.get(id);
  }

  /** The link to a peer, made where there is none. */
  open(id: string): Link {
    let link = this.#links.get(id);
    if (link === undefined) {
      link = { estimate: undefined, unackedBytes: 0, failures: 0, avoidedUntilMs: 0 };
      this.#links.set(id, link);
    }
    return link;
  }

  forget(id: string): void {
    this.#links.delete(id);
  }

  /**
   * The round trip of a message that was sent once, so that it is clear which copy was acknowledged (Karn's algorithm).
   */
  measured(link: Link, region: string | undefined, rttMs: number): void {
    link.estimate = smoothed(link.estimate, rttMs);
    if (region !== undefined) this.measuredRegion(region, rttMs);
  }

  /** A round trip to a member of that region. */
  measuredRegion(region: string, rttMs: number): void {
    this.#regions.set(region, smoothed(this.#regions.get(region), rttMs));
  }

  acknowledged(link: Link): void {
    link.failures = 0;
    link.avoidedUntilMs = 0;
  }

  lost(link: Link, nowMs: number): void {
    link.failures += 1;
    if (link.failures >= failuresUntilAvoided) link.avoidedUntilMs = nowMs + avoidMs;
  }

  /** The best guess of a round trip. */
  roundTripMs({ id, region, rttMs }: Destination): number {
    return (this.#links.get(id)?.estimate ?? this.#regions.get(region))?.srttMs ?? rttMs;
  }

  /** How long to wait for an acknowledgement of the first copy. */
  rtoMs({ id, region, rttMs }: Destination): number {
    const own = this.#links.get(id)?.estimate;
    if (own !== undefined) return waitMs(own, slackMsMin);
    const near = this.#regions.get(region);
    if (near !== undefined) return waitMs(near, regionSlackMsMin);
    return Math.min(rtoMsMax, rttMs * 1.15 + estimateSlackMs);
  }
}

function waitMs({ srttMs, varMs }: Estimate, slackMs: number): number {
  return Math.min(rtoMsMax, srttMs + Math.max(4 * varMs, slackMs));
}

function smoothed(existing: Estimate | undefined, measuredMs: number): Estimate {
  const rttMs = Math.min(measuredMs, rttMsMax);
  // TCP begins with half of the round trip. A needless copy costs less than a region that waits that long.
  if (existing === undefined) return { srttMs: rttMs, varMs: rttMs / 20 };
  existing.varMs += (Math.abs(rttMs - existing.srttMs) - existing.varMs) / 4;
  existing.srttMs += (rttMs - existing.srttMs) / 8;
  return existing;
}
