import type { Endpoint } from '../wire/endpoint.ts';
import type { Channel } from '../wire/channel.ts';
import type { Member, MemberFacts, PersistedMember } from './member.ts';
import type { RefusalKind, SwimMessage } from './messages.ts';
import type { RemovedMember } from './removed-members.ts';

/**
 * - `joined`: new, or back after it had left; `returned`: alive after it had failed or was suspect (see `previous`);
 * - `updated`: its facts changed; `suspect`: it does not respond, but still counts as alive;
 * - `failed`, `left`: gone; `forgotten`: no longer listed.
 */
export type MemberEvent = 'joined' | 'updated' | 'suspect' | 'failed' | 'left' | 'returned' | 'forgotten';

export interface JoinFailure {
  readonly endpoint: Endpoint;
  readonly reason: string;
}

/** What the machine asks its driver to do, in this order. */
export type SwimEffect =
  | { readonly kind: 'send'; readonly to: Endpoint; readonly channel: Channel; readonly message: SwimMessage }
  | {
      readonly kind: 'event';
      readonly event: MemberEvent;
      readonly member: Member;
      readonly previous?: Member;
    }
  /** Two live gateways claim one name, or one id (then `theirs` has the id of `ours`). */
  | {
      readonly kind: 'conflict';
      readonly name: string;
      readonly ours: MemberFacts;
      readonly theirs: MemberFacts;
    }
  /**
   * Must be on disk before the effects behind it are sent. `put` replaces by id; `incarnation` is this member's own.
   */
  | {
      readonly kind: 'persist';
      readonly incarnation: number;
      readonly put: readonly PersistedMember[];
      readonly remove: readonly string[];
      /** Replaces the stored list. */
      readonly removed: readonly RemovedMember[];
    }
  /** This gateway belonged to no cluster and now belongs to this one: its driver must write that to disk. */
  | { readonly kind: 'cluster'; readonly id: string }
  | {
      readonly kind: 'join-result';
      readonly token: number;
      readonly joined: number;
      readonly failures: readonly JoinFailure[];
    }
  | { readonly kind: 'left'; readonly token: number }
  /**
   * Another gateway refused this one as a member. `final`: this gateway has left the pool permanently, because another
   * gateway in it has the same name or id.
   */
  | {
      readonly kind: 'refused';
      readonly from: Endpoint;
      readonly reason: RefusalKind;
      readonly text: string;
      readonly final: boolean;
    };

/** The events that a change of one member is; `current` is what was known of it before. */
export function memberEvents(member: Member, current: Member | undefined): readonly SwimEffect[] {
  const previous = current === undefined ? {} : { previous: current };
  const events: SwimEffect[] = [];
  if (member.state !== current?.state) {
    const isNew = current === undefined || current.state === 'left';
    const event = member.state !== 'alive' ? member.state : isNew ? 'joined' : 'returned';
    events.push({ kind: 'event', event, member, ...previous });
  }
  if (current !== undefined && member.facts !== current.facts) {
    events.push({ kind: 'event', event: 'updated', member, ...previous });
  }
  return events;
}

/** Counters since the start; `queue` and `health` are current values. */
export interface SwimStats {
  readonly probes: number;
  readonly probeFailures: number;
  readonly indirectProbes: number;
  /** Probes that were answered over the stream only: packets to that member are being lost. */
  readonly streamOnly: number;
  readonly suspicions: number;
  readonly failures: number;
  readonly refutations: number;
  readonly syncs: number;
  readonly refusalsSent: number;
  readonly refusalsReceived: number;
  readonly conflicts: number;
  /** Updates that told nothing new. */
  readonly staleUpdates: number;
  readonly appliedUpdates: number;
  /** Updates without facts about members that are not known here. */
  readonly unknownUpdates: number;
  /** Messages that were meant for another member, and updates that contradict themselves. */
  readonly malformed: number;
  /** Updates and requests that were dropped because a table or queue was full. */
  readonly dropped: number;
  /** How often this process was stopped for a while, or too busy to run its timers. */
  readonly pauses: number;
  readonly coordinateResets: number;
  readonly coordinatesRejected: number;
  readonly queue: number;
  /** Lifeguard's local health score: 0 is healthy. */
  readonly health: number;
}

export type Counters = {
  -readonly [
    K in Exclude<keyof SwimStats, 'queue' | 'health' | 'coordinateResets' | 'coordinatesRejected'>
  ]: number;
};

export function newCounters(): Counters {
  return {
    probes: 0,
    probeFailures: 0,
    indirectProbes: 0,
    streamOnly: 0,
    suspicions: 0,
    failures: 0,
    refutations: 0,
    syncs: 0,
    refusalsSent: 0,
    refusalsReceived: 0,
    conflicts: 0,
    staleUpdates: 0,
    appliedUpdates: 0,
    unknownUpdates: 0,
    malformed: 0,
    dropped: 0,
    pauses: 0,
  };
}
