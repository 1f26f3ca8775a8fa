import type { SwimProfile } from './profile.ts';

/**
 * A suspicion lasts long while only one member has raised it, and less with every other that confirms it: a member that
 * is slow itself suspects others wrongly, but several are rarely slow at once (Lifeguard, Dadgar et al., 2017, §IV-B).
 */
export interface Suspicion {
  readonly incarnation: number;
  readonly sinceMs: number;
  readonly minMs: number;
  readonly maxMs: number;
  /** How many confirmations shorten it to the minimum; 0 in a pool too small for any. */
  readonly confirmationsWanted: number;
  /** Ids of the members that suspect it, first the one that raised the suspicion. */
  readonly accusers: string[];
}

export type SuspicionTiming = Pick<SwimProfile, 'suspicionMult' | 'probeIntervalMs'>;

/** How long a suspicion lasts that enough members have confirmed. */
export function suspicionMsMin({ suspicionMult, probeIntervalMs }: SuspicionTiming, members: number): number {
  return suspicionMult * Math.max(1, Math.log10(Math.max(1, members))) * probeIntervalMs;
}

export function raiseSuspicion(
  profile: SwimProfile,
  members: number,
  incarnation: number,
  accuser: string,
  nowMs: number,
): Suspicion {
  const wanted = profile.suspicionMult - 2;
  const minMs = suspicionMsMin(profile, members);
  return {
    incarnation,
    sinceMs: nowMs,
    minMs,
    maxMs: minMs * profile.suspicionMaxMult,
    confirmationsWanted: members - 2 < wanted ? 0 : wanted,
    accusers: [accuser],
  };
}

/** Adds a confirmation. Returns whether it counts, and should be spread. */
export function confirmSuspicion(suspicion: Suspicion, accuser: string): boolean {
  const { accusers, confirmationsWanted } = suspicion;
  if (accusers.includes(accuser) || accusers.length > confirmationsWanted) return false;
  accusers.push(accuser);
  return true;
}

export function suspicionEndsMs({ sinceMs, minMs, maxMs, confirmationsWanted, accusers }: Suspicion): number {
  if (confirmationsWanted < 1) return sinceMs + minMs;
  const share = Math.log(accusers.length) / Math.log(confirmationsWanted + 1);
  return sinceMs + Math.max(minMs, maxMs - share * (maxMs - minMs));
}
