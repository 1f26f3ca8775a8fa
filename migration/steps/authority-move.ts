import { plural } from '../../compat/text/format.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import {
  rehearsalPrefix,
  type MigrationKind,
  type Phase,
  type PhaseRule,
} from '../../src/state/migration/phases.ts';
import type { LogPosition, PauseReply } from '../calls/schemas.ts';
import type { Cause } from '../ports/problem.ts';

// A cutover or a rollback, which moves the authority over a prefix between Consul and the gateways.
//
// Promise: at any time only one side accepts writes of a key, and the new owner has every write that the old one has
// acknowledged.
//
// Mechanism: the owner of the zone coordinates (step-coordinator.ts), and every gateway takes part (step-participant.ts). All
// gateways pause writes and report the heads of their logs. The sides are made equal, and every gateway receives all logs. For a
// cutover the term key at Consul is then raised. Finally the step is logged, with the heads as fences.
//
// Rules:
// S1. Every write pause ends by itself. So the coordinator may die at any point, and writes then continue as before.
// S2. The step is made only after every participant has confirmed that its pause was never interrupted.
// S3. In a cutover of keys the term key rises before the step, so Consul refuses a gateway that misses the step.
// S4. An aborted move is undone, unless a new leader of the group may still make its step.
// S5. After a cutover no holder of a lock reads that lock at Consul, where it would see the keeper.

export interface Move {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly from: PhaseRule;
  readonly to: Phase;
  /** How long writes may be paused, milliseconds. */
  readonly writePauseMsMax: number;
  /** For a rollback: the operator accepts that Consul's values win for keys that were written directly at Consul. */
  readonly acceptsContested?: boolean;
  /** For a cutover: the operator accepts that clients see an index fall. */
  readonly acceptsLowerIndexes?: boolean;
}

/** What a cutover or rollback does. Gateways are named by their node names; waits are in milliseconds. */
export interface MoveActions {
  /** All live gateways, without those that the operator left out. */
  readonly participants: readonly string[];
  /** Undefined: no gateway replicates from Consul. */
  readonly copier: string | undefined;
  /** Pauses writes at a gateway, or extends the pause that has this id. */
  pause(name: string, id: string, forMs: number): Promise<PauseReply>;
  resume(name: string, id: string): Promise<void>;
  /** Resolves once a gateway has these logs up to these positions. */
  untilSeen(name: string, heads: readonly LogPosition[], waitMs: number): Promise<void>;
  /**
   * Has the copier store what differs from Consul below the prefix. Before the write pause it probes everything, and during the
   * pause only what has changed since. `isWhole`: see `Compared`.
   */
  compare(
    waitMs: number,
    isPaused: boolean,
  ): Promise<{
    readonly entries: number;
    readonly changed: number;
    readonly isWhole?: boolean;
    readonly head: LogPosition;
  }>;
  /**
   * Replicates the gateways' writes to Consul. Before the write pause it also compares both sides, and during the pause Consul
   * takes over the locks. `contested`: the number of keys that were written directly at Consul.
   */
  drainReverse(
    waitMs: number,
    isPaused: boolean,
  ): Promise<{ readonly drained: boolean; readonly contested: number }>;
  /** Ends the blocking queries for locked keys that still wait at Consul (rule S5). */
  wakeWatchers(): Promise<void>;
  /** Rejects if a client that is not known to use a gateway has taken a lock since the gates were judged (rule S5). */
  checkHolders(): Promise<void>;
  /** Gives the session of each held lock a twin. False: one of them has ended at Consul since the comparison. Rejects if one is the keeper. */
  pairHolders(): Promise<boolean>;
  /** After an aborted rollback, gives the keeper the locks that Consul had taken over. */
  keepLocks(): Promise<void>;
  /** From then on Consul refuses the writes of gateways that have missed the step (rule S3). */
  raiseTermKey(waitMs: number): Promise<void>;
  /** Undoes `raiseTermKey` after an aborted cutover (rule S4). */
  restoreTermKey(): Promise<void>;
  /**
   * Resolves once gateways that do not take part cannot write at Consul any more, after the term key has risen.
   * Undefined: all gateways take part.
   */
  readonly untilLeasesExpire: ((waitMs: number) => Promise<void>) | undefined;
  /** The highest index that Consul has shown. */
  sourceIndex(): number;
  /** Makes the step. `fences`: how far the log of each gateway counts under the old term. `head`: where the step is logged. */
  step(
    fences: readonly LogPosition[],
  ): Promise<{ readonly rule: PhaseRule; readonly head: LogPosition } | StepRefusal>;
  readonly monoMs: () => number;
  newId(): string;
  /** Is told of each stage as it begins. */
  stage(stage: MoveStage): void;
}

export interface StepRefusal {
  readonly refused: string;
  /** The leader of the zone's group was deposed with the step in its slot. Its successor may still make the step. */
  readonly isInDoubt?: boolean;
  /** The owner of the zone did not respond. */
  readonly isPassing?: true;
}

export type MoveStage = 'prepare' | 'hold' | 'compare' | 'heads' | 'fence' | 'step' | 'done' | 'called-off';

export type MoveOutcome =
  | {
      readonly kind: 'moved';
      readonly rule: PhaseRule;
      /** How long writes were paused. */
      readonly pausedMs: number;
      readonly entries: number;
      /** False: a write that bypassed the gateways may have been missed, and a closing pass must look for it. */
      readonly isWhole: boolean;
    }
  | {
      readonly kind: 'called-off' | 'in-doubt';
      readonly at: MoveStage;
      readonly why: string;
      readonly cause: Cause;
      readonly pausedMs: number;
    };

/** How long writes stay paused after a step, until all gateways have received it, milliseconds. The value is an estimate. */
export const learnMs = 1000;
/** How long the work before the write pause may take, milliseconds. A million keys take more than a minute. */
const prepareMs = 300_000;
/** The part of a write pause that is kept for the step itself, milliseconds. The value is an estimate. */
const stepMs = 100;
/** The longest write pause that gateways accept, milliseconds. */
const pauseMsLimit = 10_000;
/** How much longer writes may stay paused once the term key is raised, for the reset of that key after an abort. */
const resetMs = 5000;
/**
 * No gateway restarts and accepts writes in less than this time, milliseconds. The value is an estimate, below the times that were
 * observed.
 */
const restartMs = 500;

/** A step that fails after this share of its write pause has run out of time. Timers may fire a little early. */
const lateShare = 0.95;

class CalledOff extends Error {}

/** Names only what the operator can still change. */
function lateRemedy({ of, prefix, writePauseMsMax }: Move): string {
  const later = 'when Consul and the gateways are less busy';
  if (writePauseMsMax < pauseMsLimit)
    return `Repeat the command with -hold ${pauseMsLimit / 1000}s, or ${later}`;
  const canSplit = of === 'kv' && prefix !== rehearsalPrefix;
  return `No write pause may be longer. Repeat the command ${later}${canSplit ? ', or for one smaller prefix at a time' : ''}`;
}

/** Moves the authority over a prefix, or leaves everything as it was and says why. Never rejects. */
export async function moveAuthority(move: Move, actions: MoveActions): Promise<MoveOutcome> {
  const { participants, copier } = actions;
  const isRollback = move.to === 'local-reads';
  const id = actions.newId();
  let at: MoveStage = 'prepare';
  let pausedFromMs: number | undefined;
  let isTermKeyRaised = false;
  let isInDoubt = false;
  const enter = (stage: MoveStage): void => {
    at = stage;
    actions.stage(stage);
  };
  const pausedMs = (): number => (pausedFromMs === undefined ? 0 : actions.monoMs() - pausedFromMs);
  /** The time that is left of the write pause. Throws when none is left. */
  const leftMs = (): number => {
    const ms = move.writePauseMsMax - stepMs - pausedMs();
    if (ms <= 0) throw new CalledOff(`not done within ${move.writePauseMsMax} ms`);
    return ms;
  };
  const raiseTermKey = async (): Promise<void> => {
    enter('fence');
    isTermKeyRaised = true;
    // Consul refuses every write from now on. A pause that expired before an abort has reset the key would fail clients.
    const waitMs = leftMs();
    for (const each of await Promise.allSettled([provePauses(), actions.raiseTermKey(waitMs)]))
      if (each.status === 'rejected') throw each.reason;
  };
  const untilAllSee = async (heads: readonly LogPosition[], waitMs: number): Promise<void> => {
    await Promise.all(participants.map((name) => actions.untilSeen(name, heads, waitMs)));
  };
  /** Rule S2. A gateway that has restarted, or whose pause has expired, may have accepted writes. */
  const provePauses = async (mayRepeat = true): Promise<void> => {
    const forMs = Math.min(pauseMsLimit, leftMs() + stepMs + (isTermKeyRaised ? resetMs : learnMs));
    const askedMs = actions.monoMs();
    const pauses = await Promise.all(participants.map((name) => actions.pause(name, id, forMs)));
    const restarted = participants.find((_, i) => pauses[i]?.isNew === true);
    if (restarted !== undefined) throw new CalledOff(`${restarted} did not keep writes paused`);
    // In a rollback and for the catalog, no term key refuses late writes. So the confirmations must be too recent for a restart
    // to have happened since.
    if (!(isRollback || move.of === 'catalog') || actions.monoMs() - askedMs <= restartMs) return;
    if (!mayRepeat) throw new CalledOff('gateways took too long to confirm that writes are still paused');
    await provePauses(false);
  };
  const drainReverse = async (waitMs: number, isPaused: boolean): Promise<void> => {
    const { drained, contested } = await actions.drainReverse(waitMs, isPaused);
    if (!drained) throw new CalledOff('not all writes of the gateways could be replicated to Consul in time');
    if (contested > 0 && move.acceptsContested !== true)
      throw new CalledOff(`${plural(contested, 'key was', 'keys were')} written directly at Consul`);
  };
  try {
    enter('prepare');
    if (!isRollback && (copier === undefined || !participants.includes(copier)))
      throw new CalledOff('no gateway compares with Consul');
    if (!isRollback) await actions.wakeWatchers();
    await (isRollback ? drainReverse(prepareMs, false) : actions.compare(prepareMs, false));

    enter('hold');
    pausedFromMs = actions.monoMs();
    const pauses = await Promise.all(
      participants.map((name) => actions.pause(name, id, move.writePauseMsMax)),
    );
    const heads = new Map<string, LogPosition>();
    let lowestIndex = Infinity;
    for (const [i, { open, head, groupHeads = [], highestIndex }] of pauses.entries()) {
      if (open > 0)
        throw new CalledOff(`${participants[i] ?? ''} still had ${plural(open, 'write')} under way`);
      for (const each of [head, ...groupHeads]) heads.set(each.origin, each);
      lowestIndex = Math.min(lowestIndex, highestIndex);
    }

    if (!isRollback && actions.untilLeasesExpire !== undefined) {
      // The term key rises early, so that the comparison includes the last writes of gateways that were left out.
      await raiseTermKey();
      await actions.untilLeasesExpire(leftMs());
    }

    if (!isRollback && copier !== undefined) {
      // The copier gets all logs first. An entry that arrived after the comparison could bring back a key that Consul has
      // deleted.
      enter('heads');
      await actions.untilSeen(copier, [...heads.values()], leftMs());
    }

    enter('compare');
    let [entries, isWhole] = [0, true];
    const compare = async (): Promise<void> => {
      const compared = await actions.compare(leftMs(), true);
      entries = compared.entries;
      isWhole = compared.isWhole !== false;
      heads.set(compared.head.origin, compared.head);
      if (lowestIndex <= actions.sourceIndex() && move.acceptsLowerIndexes !== true) {
        throw new CalledOff(
          `a gateway would show index ${lowestIndex}, and Consul has shown ${actions.sourceIndex()}: clients that wait ` +
            'would start over',
        );
      }
    };
    await (isRollback ? drainReverse(leftMs(), true) : compare());

    enter('heads');
    await untilAllSee([...heads.values()], leftMs());
    // A lock whose session has no twin would never be released. The end of the write pause limits the attempts.
    const pairHolders = async (): Promise<void> => {
      if (await actions.pairHolders()) return;
      await compare();
      await untilAllSee([...heads.values()], leftMs());
      await pairHolders();
    };
    if (!isRollback) await pairHolders();
    if (!isRollback) await actions.checkHolders();

    if (!isRollback && !isTermKeyRaised) await raiseTermKey();
    await provePauses();

    enter('step');
    leftMs();
    const outcome = await actions.step([...heads.values()]);
    isInDoubt = 'refused' in outcome && outcome.isInDoubt === true;
    if ('refused' in outcome) throw new CalledOff(outcome.refused);
    // Until all gateways have received the step, some still read from the previous owner. So writes stay paused.
    await untilAllSee([outcome.head], learnMs).catch(() => {});
    const result = { kind: 'moved', rule: outcome.rule, pausedMs: pausedMs(), entries, isWhole } as const;
    enter('done');
    return result;
  } catch (error) {
    const isLate =
      !isInDoubt && pausedFromMs !== undefined && pausedMs() >= lateShare * move.writePauseMsMax - stepMs;
    const why = `${errorText(error)}${isLate ? `. ${lateRemedy(move)}` : ''}`;
    // Any other error is that of a call to a gateway, or of its request to Consul.
    const cause: Cause = error instanceof CalledOff ? { kind: 'other', names: [] } : { kind: 'unanswered' };
    const outcome = { kind: 'called-off', at, why, cause, pausedMs: pausedMs() } as const;
    actions.stage('called-off');
    // Only the next leader knows whether anything must be undone (rule S4). The write pauses end by themselves (rule S1).
    if (isInDoubt) return { ...outcome, kind: 'in-doubt' };
    if (isTermKeyRaised) await actions.restoreTermKey().catch(() => {});
    if (isRollback) await actions.keepLocks().catch(() => {});
    return outcome;
  } finally {
    if (pausedFromMs !== undefined && !isInDoubt) {
      await Promise.all(participants.map((name) => actions.resume(name, id).catch(() => {})));
    }
  }
}
