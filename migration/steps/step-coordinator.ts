import type { OriginId } from '../../src/crdt/log-entry.ts';
import { finishedText, importedProblem, isUnchanged, ruleText } from '../../src/state/migration/commands.ts';
import {
  authorityOf,
  isRehearsalRule,
  type MigrationKind,
  type Phase,
  type PhaseRule,
} from '../../src/state/migration/phases.ts';
import type { Zones } from '../../src/state/zones/zones.ts';
import { judgeUnmovedHolders, locksFromConsul } from '../locks/unmoved-holders.ts';
import { wakeWatchers } from '../locks/wake-watchers.ts';
import type { Leadership } from '../ports/gateway-port.ts';
import { isFinished } from '../ports/is-over.ts';
import { leadershipOf } from '../ports/leadership.ts';
import { hasConsul, type PartContext } from '../ports/parts.ts';
import { leaseMs } from '../dual-write/leased-writes.ts';
import { ruleAt } from '../fleet/replica-phases.ts';
import {
  moveAuthority,
  type MoveActions,
  type MoveOutcome,
  type MoveStage,
  type StepRefusal,
} from './authority-move.ts';
import { type GateFactParts, gatherGateFacts, readHolders, type RuleBefore } from '../gates/gate-facts.ts';
import { gatesOf, heldLocks, indexesGrow, writesPastGateways, type Gate } from '../gates/gates.ts';
import { actionsOf, orderProblem, settingsAdvice } from './phase-order.ts';
import { blockedText, isSkipped, skipProblem } from '../gates/skipped-gates.ts';
import { primaryImportRefusal } from './primary-import.ts';
import { writePauseMsOf, type StepRequest } from './step-request.ts';
import { claimCutover, restoreTermKey } from './term-key-restore.ts';
import { applyMsMax, untilApplied, type LateGateway } from './until-applied.ts';
import { ask } from '../calls/calls.ts';
import { calls, closingMsMax } from '../calls/table.ts';
import type { LogPosition } from '../calls/schemas.ts';
import type { StepsStatus } from '../status.ts';
import { plural } from '../../compat/text/format.ts';
import { inTime, until } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { Cause } from '../ports/problem.ts';
import { getAcl } from '../../src/state/acl/values.ts';

/** What came of a request to make a step. */
export interface StepReport {
  readonly kind: MigrationKind;
  readonly prefix: string;
  readonly from: Phase;
  readonly to: Phase;
  readonly dryRun: boolean;
  /**
   * - `would`: a dry run;
   * - `blocked`: gates are not green;
   * - `called-off`: authority could not be moved, and everything is as before;
   * - `waiting`: the step is made, and not all gateways have applied it yet;
   * - `done`: the step is made, and all gateways have applied it.
   */
  readonly result: 'would' | 'blocked' | 'called-off' | 'waiting' | 'done';
  readonly gates: readonly Gate[];
  /** Gates that were not green, and that the operator skipped with a reason. */
  readonly overridden: readonly string[];
  /** What the step does, in words. */
  readonly actions: readonly string[];
  readonly rule: PhaseRule | null;
  /** Gateways that have not applied the step yet, and why. */
  readonly waitingFor: readonly LateGateway[];
  readonly message: string;
  /** Why the step was called off, if it was. */
  readonly cause?: Cause;
  /** How long writes were paused; null: they were not. */
  readonly heldMs: number | null;
  /** What a cutover has found out about writes that bypassed the gateways meanwhile. The message ends with it too. */
  readonly directWrites?: string;
}

export type StepResult =
  | StepReport
  | { readonly refused: string; readonly status: number; readonly isPassing?: boolean };

/** What came of a change: the new rule, or why everything is as before. */
type Change =
  | { readonly rule: PhaseRule; readonly pausedMs: number | null; readonly needsClosing?: boolean }
  | { readonly calledOff: string; readonly cause: Cause; readonly pausedMs: number | null };

const unanswered: Cause = { kind: 'unanswered', names: [] };

function refusedChange({ refused, isPassing }: StepRefusal): Change {
  return { calledOff: refused, cause: isPassing ? unanswered : { kind: 'other', names: [] }, pausedMs: null };
}

const stageTexts: Readonly<Record<MoveStage, string>> = {
  prepare: 'preparing',
  hold: 'pausing writes',
  compare: 'comparing with Consul',
  heads: 'waiting until every gateway has all writes',
  fence: 'blocking late writes at Consul',
  step: 'storing the new phase',
  done: 'resuming writes',
  'called-off': 'resuming writes',
};

/** How long a step waits for the keeper, the session that holds the gateways' locks at Consul. Consul may be down. */
const keeperMs = 2000;
/** How much faster one machine's clock may run than another's. The value is an estimate, far above real drift. */
const clockDrift = 0.1;

export interface StepCoordinatorParts extends GateFactParts {
  readonly zones: () => Zones;
  /** Resolves once this gateway has Consul's sessions. */
  readonly sessionsReady: (waitMs: number) => Promise<void>;
  /** See `SessionPairs.pairHolders`. */
  readonly pairHolders: (prefix: string) => Promise<boolean>;
}

/** Makes steps, one at a time, at the gateway that owns the zone of the prefix. */
export class StepCoordinator {
  readonly #context: PartContext;
  readonly #parts: StepCoordinatorParts;
  #busy: string | undefined;
  #stage: MoveStage | undefined;
  #lastMove: string | undefined;

  constructor(context: PartContext, parts: StepCoordinatorParts) {
    this.#context = context;
    this.#parts = parts;
  }

  /** Whether a cutover or a rollback is past its preparation. */
  get isMoving(): boolean {
    return this.#stage !== undefined && this.#stage !== 'prepare';
  }

  get status(): StepsStatus {
    return { busy: this.#busy ?? null, stage: this.#stage ?? null, lastMove: this.#lastMove ?? null };
  }

  /** `isExempt`: gates that do not block the step, which needs no reason for them. */
  async step(request: StepRequest, isExempt: (gate: Gate) => boolean = () => false): Promise<StepResult> {
    const { kind: of, prefix } = request;
    const what = ruleText(of, prefix);
    if (this.#busy !== undefined)
      return { refused: `a step is being made: ${this.#busy}`, status: 409, isPassing: true };
    const before = this.#before(of, prefix);
    const step = before.rule?.step ?? 0;
    if (request.expectStep !== undefined && !isUnchanged(before.rule, request.expectStep)) {
      return {
        refused: `${what} is at step ${step} now, not at ${request.expectStep}: check the status`,
        status: 409,
      };
    }
    if (request.without.length > 0 && request.reason.trim() === '') {
      return {
        refused: 'leaving a gateway out needs a reason: it may serve stale data until it is back',
        status: 400,
      };
    }
    const mistyped = skipProblem(request.skip);
    if (mistyped !== undefined) return { refused: mistyped, status: 400 };
    if (request.skip.length > 0 && request.reason.trim() === '') {
      return {
        refused: 'skipping a gate needs a reason: it is kept, and printed in every later report',
        status: 400,
      };
    }
    const wrong = orderProblem(what, before, request.phase);
    if (wrong !== undefined)
      return { refused: wrong, status: 409, isPassing: before.phase === request.phase };
    // The step checks this too, but a rollback would have given Consul the locks by then.
    const imported = importedProblem(
      this.#context.gateway.view,
      { of, prefix, phase: request.phase },
      before.phase,
    );
    if (imported !== undefined)
      return {
        refused: isFinished(this.#context) ? finishedText : imported,
        status: 409,
        isPassing: getAcl(this.#context.gateway.view, 'bootstrap', '') === undefined,
      };
    this.#busy = `${what} to ${request.phase}`;
    try {
      return (
        (await this.#rollbackRefusal(request, before.phase)) ?? (await this.#make(request, before, isExempt))
      );
    } finally {
      this.#busy = undefined;
      this.#stage = undefined;
    }
  }

  async #rollbackRefusal(
    { kind: of, prefix, phase }: StepRequest,
    from: Phase,
  ): ReturnType<typeof primaryImportRefusal> {
    const isRollback = authorityOf(from) === 'here' && authorityOf(phase) === 'source';
    return isRollback && !isRehearsalRule({ of, prefix }) ? primaryImportRefusal(this.#context) : undefined;
  }

  #before(of: MigrationKind, prefix: string): RuleBefore {
    const { phases: rules } = this.#context;
    const rule = ruleAt(rules, of, prefix);
    const covering = of === 'kv' ? rules.ofKey(prefix) : rules.catalog;
    const around = isRehearsalRule({ of, prefix }) ? undefined : covering;
    return {
      phase: rule?.phase ?? around?.phase ?? 'passthrough',
      rule: rule?.step === 0 ? undefined : rule,
    };
  }

  async #make(
    request: StepRequest,
    before: RuleBefore,
    isExempt: (gate: Gate) => boolean,
  ): Promise<StepReport> {
    const { kind: of, prefix, phase: to, without } = request;
    const facts = await gatherGateFacts(
      this.#context,
      this.#parts,
      { of, prefix, to, without, evidenceMs: request.evidence, isDryRun: request.dryRun },
      before,
    );
    const gates = gatesOf(facts);
    const open = gates.filter((gate) => gate.state !== 'green' && !isExempt(gate));
    const blocking = open.filter((gate) => !isSkipped(gate, request.skip));
    const isBlocked = blocking.length > 0;
    const blocked = blockedText(blocking, request.skip);
    const report = {
      kind: of,
      prefix,
      from: before.phase,
      to,
      dryRun: request.dryRun,
      gates,
      actions: [...actionsOf(of, before.phase, to), ...settingsAdvice(this.#context, of, before.phase, to)],
      overridden: open.filter((gate) => isSkipped(gate, request.skip)).map(({ name }) => name),
      rule: before.rule ?? null,
      waitingFor: [],
      heldMs: null,
    } as const;
    if (request.dryRun) {
      return { ...report, result: 'would', message: isBlocked ? blocked : 'the step could be made' };
    }
    if (isBlocked) return { ...report, result: 'blocked', message: `${blocked}. Nothing was changed` };
    const isUnchecked = request.skip.includes(heldLocks) || isRehearsalRule({ of, prefix });
    const judged = isUnchecked ? undefined : facts.holders?.sessions;
    const untilKept = async (): Promise<void> => {
      if (of === 'kv') await this.#parts.reverse.untilKept({ prefix }, keeperMs);
    };
    // Nothing is written at Consul after `final`.
    if (to === 'final') await untilKept();
    const change = await this.#change(request, before, report.overridden, judged);
    const { log } = this.#context.gateway;
    const logged = {
      of,
      prefix,
      from: before.phase,
      to,
      reason: request.reason,
      writePauseMs: change.pausedMs,
    };
    if ('calledOff' in change) {
      log.info({ ...logged, why: change.calledOff }, 'a migration step was aborted');
      return {
        ...report,
        result: 'called-off',
        message: change.calledOff,
        cause: change.cause,
        heldMs: change.pausedMs,
      };
    }
    const { rule, pausedMs } = change;
    log.info({ ...logged, without }, 'a migration step was made');
    for (const { name, state } of open)
      log.info({ of, prefix, to, gate: name, state, reason: request.reason }, 'a gate was skipped');
    if (!isRehearsalRule({ of, prefix }))
      this.#context.evidence.mark('step', `${ruleText(of, prefix)}: ${before.phase} -> ${to}`);
    const waitingFor = await untilApplied(this.#context.gateway, rule, without);
    if (to === 'cutover') await untilKept();
    const closed = change.needsClosing === true ? await this.#close(of, prefix) : '';
    const isDone = waitingFor.length === 0;
    const message = isDone
      ? `${ruleText(of, prefix)} is in phase ${to}, and every gateway has applied it`
      : `${ruleText(of, prefix)} is in phase ${to}, but not every gateway has applied it yet: restart those, or ` +
        'remove them with "grapevine force-leave"; until then no further step is made';
    return {
      ...report,
      rule,
      heldMs: pausedMs,
      waitingFor,
      ...(closed === '' ? { message } : { message: `${message}. ${closed}`, directWrites: closed }),
      result: isDone ? 'done' : 'waiting',
    };
  }

  /** Looks for direct writes that the write pause of a cutover has missed. Returns what the operator is told about them. */
  async #close(of: MigrationKind, prefix: string): Promise<string> {
    const { gateway, copier } = this.#context;
    const { reverse } = this.#parts;
    this.#stage = 'compare';

    if (of === 'kv') {
      if (!(await until(gateway.clock, () => Number.isFinite(reverse.state(prefix)?.lagMs), closingMsMax)))
        return 'The search for keys that were written directly at Consul goes on: see "grapevine migrate status"';
      const contested = reverse.state(prefix)?.quarantined ?? 0;
      return contested === 0
        ? ''
        : `Written directly at Consul meanwhile: ${plural(contested, 'key')}; see "grapevine migrate contested"`;
    }
    try {
      const adopted = await ask(gateway, copier.nodeName ?? gateway.nodeName, calls.closeCatalog, {});
      return adopted === 0
        ? ''
        : `Written directly at Consul meanwhile, and copied: ${plural(adopted, 'entry', 'entries')}`;
    } catch (error) {
      const text =
        `Registrations that were sent directly to Consul during this command may be missing (${errorText(error)}): ` +
        'repeat them at a gateway, or roll back';
      gateway.log.warn({}, text);
      return text;
    }
  }

  /** Makes the step. A cutover or rollback runs in a write pause. `judged`: the holders of locks that the gate has accepted. */
  async #change(
    request: StepRequest,
    before: RuleBefore,
    overridden: readonly string[],
    judged: ReadonlySet<string> | undefined,
  ): Promise<Change> {
    const { phase: to, without } = request;
    const step = before.rule?.step ?? 0;
    if (authorityOf(before.phase) === authorityOf(to)) {
      const proposed = await this.#propose(request, step, overridden, []);
      return 'refused' in proposed ? refusedChange(proposed) : { rule: proposed.rule, pausedMs: null };
    }
    let { rule } = before;
    if (rule === undefined) {
      // A write pause refers to the step of a rule. So a prefix without a rule first gets one, in its present phase.
      const proposed = await this.#propose({ ...request, phase: before.phase }, 0, [], []);
      if ('refused' in proposed) return refusedChange(proposed);
      ({ rule } = proposed);
      const [late] = await untilApplied(this.#context.gateway, rule, without);
      if (late !== undefined)
        return { calledOff: `${late.gateway}: ${late.why}`, cause: unanswered, pausedMs: null };
    }
    const outcome = await this.#move(request, rule, overridden, judged);
    const pausedMs = Math.round(outcome.pausedMs);
    if (outcome.kind === 'in-doubt') {
      this.#lastMove = `in doubt: ${outcome.why}`;
      return { calledOff: outcome.why, cause: outcome.cause, pausedMs };
    }
    if (outcome.kind !== 'moved') {
      this.#lastMove = `aborted while ${stageTexts[outcome.at]}: ${outcome.why}`;
      const calledOff = `aborted while ${stageTexts[outcome.at]}: ${outcome.why}. Writes continue in phase ${before.phase} as before`;
      return { calledOff, cause: outcome.cause, pausedMs };
    }
    this.#lastMove = `to ${to}, writes were paused for ${pausedMs} ms`;
    return { rule: outcome.rule, pausedMs, needsClosing: !outcome.isWhole };
  }

  async #move(
    request: StepRequest,
    from: PhaseRule,
    overridden: readonly string[],
    judged: ReadonlySet<string> | undefined,
  ): Promise<MoveOutcome> {
    const { gateway, settings, copier, proxy } = this.#context;
    const { kind: of, prefix, phase: to } = request;
    const isKv = of === 'kv';
    const consul = this.#context.consul?.with({ priority: 'step' });
    const zone = (isKv ? this.#parts.zones().ofKey(prefix) : this.#parts.zones().ofExternalNodes())?.value;
    // The whole move belongs to one ballot, because the confirmations of the write pause prove nothing after a failover.
    const leadership = leadershipOf(gateway, zone?.ownerId);
    const owner = { zoneTerm: zone?.term ?? 0, ballot: leadership?.ballot ?? 0 };
    if (isKv && leadership === undefined && gateway.serversOf(zone?.ownerId ?? '') !== undefined)
      return {
        kind: 'called-off',
        at: 'prepare',
        why: "the leader of the zone's group has changed: try again",
        cause: unanswered,
        pausedMs: 0,
      };
    const participants = this.#participants(request.without);
    // Skipping a gate leaves no gateway out. Only `-without` does.
    const missing = gateway
      .gateways()
      .filter(({ alive, nodeName }) => !alive && !request.without.includes(nodeName))
      .map(({ nodeName }) => nodeName);
    if (missing.length > 0) {
      const why = `${missing.join(', ')} cannot be reached: start it again, or leave it out with -without and a reason`;
      return { kind: 'called-off', at: 'prepare', why, cause: unanswered, pausedMs: 0 };
    }
    const isComplete = gateway.gateways().every(({ nodeName }) => participants.includes(nodeName));
    // One copier serves the whole move, because the gateway that compares must be the one that has received all logs.
    const copierNow = copier.nodeName;
    const copierName = (): string => {
      if (copierNow === undefined) throw new Error('no live gateway has migration.source');
      return copierNow;
    };
    let raising: Promise<void> | undefined;
    const actions: MoveActions = {
      participants,
      copier: copierNow,
      pause: (name, id, forMs) =>
        ask(gateway, name, calls.pauseWrites, { id, of, prefix, step: from.step, forMs }),
      resume: async (name, id) => {
        await ask(gateway, name, calls.resumeWrites, { id });
      },
      untilSeen: async (name, heads, waitMs) => {
        await ask(gateway, name, calls.untilSeen, { heads, waitMs });
      },
      compare: async (waitMs, isPaused) =>
        ask(gateway, copierName(), calls.compare, {
          of,
          prefix,
          waitMs,
          isHeld: isPaused,
          ...(isComplete && { gateways: participants }),
        }),
      // Keys are replicated back by the owner of their zone, which is this gateway, and the catalog by the copier.
      drainReverse: async (waitMs, isPaused) => {
        const heads = isKv ? [] : await this.#heads(request.without);
        const name = isKv ? gateway.nodeName : copierName();
        const mayLoseLocks = overridden.includes(heldLocks);
        const body = { of, prefix, waitMs, heads, isHeld: isPaused, mayLoseLocks };
        return ask(gateway, name, calls.drainReverse, body);
      },
      wakeWatchers: async () => {
        const { dual } = this.#parts.requests;
        if (isKv && dual !== undefined && hasConsul(this.#context))
          await wakeWatchers(this.#context, dual.ownWrites, prefix);
      },
      checkHolders: async () => {
        if (judged === undefined || !hasConsul(this.#context)) return;
        const locks = locksFromConsul(this.#context, prefix).filter(({ session }) => !judged.has(session));
        const state = judgeUnmovedHolders(await readHolders(this.#context, locks))?.state ?? 'green';
        if (state !== 'green')
          throw new Error(
            `a client that may not use a gateway has just taken a lock: see the gate ${heldLocks}`,
          );
      },
      pairHolders: async () => !isKv || this.#parts.pairHolders(prefix),
      keepLocks: async () => {
        if (isKv) await ask(gateway, gateway.nodeName, calls.keepAuthority, { prefix });
      },
      // Consul cannot check a term key for a registration. So a gateway that is left out can still register (docs/migration.md).
      raiseTermKey: async (waitMs) => {
        if (!isKv) return;
        const raise = async (): Promise<void> => {
          if (consul !== undefined) await claimCutover(consul, { prefix, ...owner });
          await this.#raiseTermKey(prefix, from.term + 1);
        };
        raising = raise();
        if (
          (await inTime(
            gateway.clock,
            waitMs,
            raising.then(() => true),
          )) === undefined
        )
          throw new Error(`the term key of ${JSON.stringify(prefix)} was not set in time`);
      },
      restoreTermKey: async () => {
        // A slow request would raise the key again after its reset.
        await raising?.catch(() => undefined);
        if (isKv && consul !== undefined) await restoreTermKey(consul, from, owner);
      },
      untilLeasesExpire:
        !isKv || isComplete
          ? undefined
          : async (waitMs) => {
              const expireMs = leaseMs * (1 + clockDrift);
              if (waitMs < expireMs)
                throw new Error(`no time is left to wait for gateways that are left out`);
              await gateway.clock.sleep(expireMs);
            },
      sourceIndex: () => proxy?.highWater ?? 0,
      step: async (fences) => {
        // The primary may have begun its import during the comparison.
        const proposed =
          (await this.#rollbackRefusal(request, from.phase)) ??
          (await this.#propose(request, from.step, overridden, fences, leadership));
        return 'refused' in proposed
          ? proposed
          : { ...proposed, head: leadership?.head() ?? gateway.ownHead() };
      },
      monoMs: gateway.clock.monoMs,
      newId: () => `${gateway.nodeId}:${gateway.clock.fleetMs()}:${gateway.random()}`,
      stage: (stage) => {
        this.#stage = stage;
        gateway.log.info({ of, prefix, to, stage }, 'the authority moves');
      },
    };
    if (isKv && to === 'cutover') await this.#parts.sessionsReady(applyMsMax);
    const writePauseMsMax = writePauseMsOf(request.hold ?? '') ?? settings.writePauseMsMax;
    const acceptsContested = overridden.includes(writesPastGateways);
    // That gate may have been green a moment ago.
    const acceptsLowerIndexes = [...request.skip, ...overridden].includes(indexesGrow);
    const outcome = await moveAuthority(
      { of, prefix, from, to, writePauseMsMax, acceptsContested, acceptsLowerIndexes },
      actions,
    );
    // Consul's values of contested keys now win, so they are copied to the gateways.
    if (outcome.kind === 'moved' && acceptsContested)
      await actions.compare(applyMsMax, false).catch(() => {});
    return outcome;
  }

  async #raiseTermKey(prefix: string, term: number): Promise<void> {
    const { dual } = this.#parts.requests;
    if (dual === undefined) throw new Error('this gateway has no migration.source');
    const outcome = await dual.termKeys.set({ prefix, term });
    if (outcome.kind === 'stale') {
      throw new Error(`the term key of ${JSON.stringify(prefix)} has term ${outcome.term} already`);
    }
    if (outcome.kind === 'trouble') throw new Error(outcome.why);
  }

  /** The heads of the logs of all participants, once this gateway has those logs. */
  async #heads(without: readonly string[]): Promise<readonly LogPosition[]> {
    const { gateway } = this.#context;
    const answers = await Promise.all(
      this.#participants(without).map((name) => ask(gateway, name, calls.head, {})),
    );
    const heads = answers.flatMap(({ groupHeads, ...head }) => [head, ...groupHeads]);
    await Promise.all(heads.map(({ origin, seq }) => gateway.untilSeen(origin, seq, applyMsMax)));
    return heads;
  }

  async #propose(
    { kind: of, prefix, phase, reason }: StepRequest,
    expectStep: number,
    overridden: readonly string[],
    fences: readonly LogPosition[],
    leadership?: Leadership,
  ): Promise<{ readonly rule: PhaseRule } | StepRefusal> {
    const outcome = await (leadership ?? this.#context.gateway).propose({
      kind: 'migration-step',
      of,
      prefix,
      phase,
      expectStep,
      reason,
      overridden,
      fences: fences.map(({ origin, seq }) => ({ origin: origin as OriginId, seq })),
    });
    if (outcome.kind === 'refused') return { refused: outcome.message };
    if (outcome.kind === 'not-owned' && leadership !== undefined) {
      const refused =
        "the leader of the zone's group changed during the step, and its successor may or may not have made it: " +
        'look at "grapevine migrate status", and repeat the command if the phase is unchanged';
      return { refused, isInDoubt: true };
    }
    if (outcome.kind === 'not-owned')
      return { refused: 'the gateway that owns the zone of the prefix cannot be reached', isPassing: true };
    if (outcome.kind !== 'migration' || outcome.rule === undefined)
      return { refused: 'the step returned no rule' };
    return { rule: outcome.rule };
  }

  #participants(without: readonly string[]): readonly string[] {
    return this.#context.gateway
      .gateways()
      .filter(({ alive, nodeName }) => alive && !without.includes(nodeName))
      .map(({ nodeName }) => nodeName);
  }
}
