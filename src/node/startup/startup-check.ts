// What a gateway must establish after a start.
//
// Promise: an empty, damaged or restored database never makes a gateway serve wrong data as complete, or silently reuse the seqs
// of its log.
//
// Mechanism: founding.ts chooses the one gateway that founds a datacenter. completeness.ts keeps a gateway from serving until it
// has had all data. This file detects a restored backup, and origin-renewal.ts then gives the gateway a new log.
//
// Invariant: a gateway logs nothing until the check in this file is over.

import type { Instant } from '../../kernel/instant.ts';
import type { Command } from '../../state/command.ts';
import { isReadOnly } from '../../state/kv/txn.ts';
import { isLive, type Member, type PersistedMember } from '../../swim/member.ts';

/** Once enough gateways have reported, the check waits no longer than this after the start for the others. */
const stragglersMsMax = 5000;
/** How long it waits for enough reports, and for entries that a restored backup lacks. */
export const startupMsMax = 30_000;
/** Enough in any fleet: half of those that `OwnHeadQuery` asks. */
const reportsMax = 128;

/** Why a gateway decides nothing before the check is over. */
export const startingText =
  'it has just started, and first asks the other gateways how far they have its log; ' +
  `it waits ${startupMsMax / 1000} s at most, or until "grapevine force-leave" has removed those that are gone`;

export interface StartupCheckOptions {
  readonly startMs: number;
  /** The other members, as the database has them. */
  readonly known: readonly PersistedMember[];
  /** The gateway has left a fleet, and so knows no member, but is going to join again. */
  readonly rejoins: boolean;
  readonly member: (nodeId: string) => Member | undefined;
  /** How many gateways have reported how far they have this gateway's log. */
  readonly reports: () => number;
  /** Whether they are, with this one, a majority of its group. */
  readonly hasGroupReported: () => boolean;
  /** Whether all gateways that `count` have reported that. */
  readonly isHeadKnown: (counts: (nodeId: string) => boolean) => boolean;
  /** Whether a gateway that `counts` was asked for it, and has not reported. */
  readonly isHeadAwaited: (counts: (nodeId: string) => boolean) => boolean;
  /** See `MissedTakeovers.areAwaited`. */
  readonly lacksTakeover: () => boolean;
}

/**
 * - `unconfirmed`: a live gateway has not reported how far it has this gateway's log;
 * - `unanswered`: too few gateways have reported within `startupMsMax`;
 * - `caught-up`: the database was a restored backup, and what it lacked is back, or did not come in time.
 */
export type StartupCheckResult = 'passed' | 'unconfirmed' | 'unanswered' | 'caught-up';

/** The entries of its own log that a restored backup lacks. */
interface LostEntries {
  readonly areBack: () => boolean;
  readonly areComing: () => boolean;
}

/**
 * Keeps a gateway from deciding anything after a start until the others have reported how far they have its log.
 *
 * Its database may be a restored backup. Then it would grant a lock or a `?cas=0` a second time, and log under seqs that are
 * used. Silence proves nothing, so the check needs reports from a majority of the gateways that were alive when the database
 * was last written, this one included, and at least one. It also waits for the other live gateways, since the last entries may
 * have reached a single one. A gateway that gets too few reports, as the only survivor of a power cut does, goes on after
 * `startupMsMax`.
 *
 * A zone may also have been taken over meanwhile. The check is not over while a gateway has reported a takeover that this gateway lacks.
 *
 * At a server of a group, a majority of that group is enough. The server then votes in the group at once. It leads, and logs
 * anything itself, only after the other live gateways, which alone know of a takeover if the whole group has restarted.
 */
export class StartupCheck {
  readonly #options: StartupCheckOptions;
  #isOver: boolean;
  #dueMs: number;
  #lost: LostEntries | undefined;
  #hasGroupReported = false;
  #lacksTakeover = false;

  constructor(options: StartupCheckOptions) {
    this.#options = options;
    this.#isOver = !options.rejoins && options.known.every(({ state }) => state === 'left');
    this.#dueMs = options.startMs + stragglersMsMax;
  }

  /** Whether the gateway may log. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** Whether the gateway may vote in its group, and forward to it. */
  get mayVote(): boolean {
    return this.#isOver || (this.#hasGroupReported && this.#lost === undefined && !this.#lacksTakeover);
  }

  /** When `update` must be called at the latest; Infinity once the check is over, or while only a message can end it. */
  get nextMs(): number {
    return this.#isOver || this.#lacksTakeover ? Infinity : this.#dueMs;
  }

  /** At the end of a batch: returns the result if the check is over now, and was not before. */
  update({ monoMs }: Instant): StartupCheckResult | undefined {
    if (this.#isOver) return undefined;
    this.#hasGroupReported ||= this.#options.hasGroupReported();
    this.#lacksTakeover = this.#options.lacksTakeover();
    if (this.#lacksTakeover) return undefined;
    const result = this.#lost === undefined ? this.#byReports(monoMs) : this.#byEntries(this.#lost, monoMs);
    this.#isOver = result !== undefined;
    return result;
  }

  /** To be called when the database turns out to be a restored backup. An entry that it lacks may have granted a lock or a zone. */
  catchUp({ monoMs }: Instant, lost: LostEntries): void {
    this.#isOver = false;
    this.#lost = lost;
    this.#dueMs = monoMs + startupMsMax;
  }

  #byReports(nowMs: number): StartupCheckResult | undefined {
    const { startMs, member, reports, isHeadKnown, isHeadAwaited } = this.#options;
    const needed = this.#reportsNeeded();
    const isEnough = reports() >= needed || this.#hasGroupReported;
    const isUp = (nodeId: string): boolean => isLive(member(nodeId) ?? { state: 'left' });
    if (needed === 0 || (isEnough && isHeadKnown(isUp))) return 'passed';
    if (nowMs < startMs + stragglersMsMax) return undefined;
    this.#dueMs = startMs + startupMsMax;
    if (!isEnough && nowMs < this.#dueMs) return undefined;
    if (isHeadAwaited((nodeId) => member(nodeId)?.state === 'alive')) return 'unconfirmed';
    return isEnough ? 'passed' : 'unanswered';
  }

  #reportsNeeded(): number {
    const { known, rejoins, member } = this.#options;
    const stayed = known.filter(({ facts }) => (member(facts.id)?.state ?? 'left') !== 'left');
    if (stayed.length === 0 && !rejoins) return 0;
    return Math.min(Math.max(Math.ceil(stayed.filter(isLive).length / 2), 1), reportsMax);
  }

  #byEntries(lost: LostEntries, nowMs: number): StartupCheckResult | undefined {
    if (lost.areComing()) this.#dueMs = Math.max(this.#dueMs, nowMs + stragglersMsMax);
    // Another gateway may know of more entries than the one that reported first.
    const isEnough = this.#options.reports() >= this.#reportsNeeded();
    return (isEnough && lost.areBack()) || nowMs >= this.#dueMs ? 'caught-up' : undefined;
  }
}

/** Whether carrying out a command may put an entry into the log. */
export function mayLog(command: Command): boolean {
  switch (command.kind) {
    case 'local':
    case 'member-health':
    case 'collect-tombstones':
      return false;
    case 'txn':
      return !isReadOnly(command);
    default:
      return true;
  }
}
