import type { Confirmation } from '../fleet/fleet-port.ts';
import { formatGoDuration, nsPerMs } from '../wire/go-duration.ts';

export interface StaleLimitOptions {
  /** `acl.max_stale`. */
  readonly staleMsMax: number;
  /** Resolves once this replica has all that the owner of the root zone had logged, or with the reason why that is not known. */
  readonly confirm: () => Promise<Confirmation>;
  /** The age of the ACLs where they are a copy from another datacenter. */
  readonly copyAgeMs?: () => number | undefined;
  readonly monoMs: () => number;
}

/** A gateway serves again at most this long after its link is back. */
const renewMsMax = 5000;

/** Whether a gateway's error says that no token counts there. A light agent must not serve what it has cached instead. */
export function isBeyondStaleLimit(errorText: string): boolean {
  return errorText.includes('(acl.max_stale)');
}

/** Bounds how long a revoked token works at a gateway that has not heard of it: its lists count only while they are confirmed. */
export class StaleLimit {
  readonly #options: StaleLimitOptions;
  /** This replica has every revocation from before this time. */
  #confirmedMs = -Infinity;

  constructor(options: StaleLimitOptions) {
    this.#options = options;
  }

  /** How often `renew` must be called, so that a few lost messages stop nobody. */
  get renewMs(): number {
    return Math.min(this.#options.staleMsMax / 4, renewMsMax);
  }

  /** Why no token counts now; undefined: the lists are recent enough. */
  problem(): string | undefined {
    const { staleMsMax, monoMs } = this.#options;
    const isCopyOld = (this.#options.copyAgeMs?.() ?? 0) > staleMsMax;
    if (monoMs() - this.#confirmedMs <= staleMsMax && !isCopyOld) return undefined;
    const limit = formatGoDuration(staleMsMax * nsPerMs);
    if (isCopyOld)
      return `the copy of the ACLs from their home datacenter is older than ${limit} (acl.max_stale)`;
    return `the owner of the root zone has not confirmed this gateway's access control lists within ${limit} (acl.max_stale)`;
  }

  async renew(): Promise<void> {
    const { confirm, monoMs } = this.#options;
    // The response may be long on its way, so the time of the question counts.
    const askedMs = monoMs();
    if ((await confirm()).kind === 'confirmed') this.#confirmedMs = Math.max(this.#confirmedMs, askedMs);
  }
}
