import type { OriginId } from '../crdt/log-entry.ts';
import { must } from '../kernel/assert.ts';
import type { Instant } from '../kernel/instant.ts';
import { Slice } from '../kernel/scheduler.ts';
import type { LargeCommands } from '../node/replica/large-commands.ts';
import type { Ballot, Effect, Input } from '../node/machine-port.ts';
import type { Command, CommandOutcome } from '../state/command.ts';
import type { ManyKeys } from '../state/kv/many-keys.ts';
import type { Store } from '../state/store.ts';
import { topic } from '../state/topics.ts';
import { CopyBacklog } from './copy-backlog.ts';
import { DiskWaits } from './disk-waits.ts';
import type { LoopStalls } from './loop-stalls.ts';
import { nodeTimers, type Timers } from './timers.ts';

/**
 * Called once for each commit, when it is durable and its writers were answered. `touched`: the topics that changed.
 * Where `topic.keysBelow` is among them, further calls name the single keys (`isLate`). They come before that commit's writer is
 * answered, and before the next commit.
 */
export type CommitListener = (touched: ReadonlySet<string>, isLate?: boolean) => void;

/** The machine that the loop drives: `GatewayMachine`. */
export interface DriveMachine {
  step(input: Input, now: Instant): void;
  endBatch(now: Instant): void;
  takeEffects(): readonly Effect[];
  overhear?(input: Input, now: Instant): boolean;
  whileFlushing?(waitedMs: number, now: Instant): void;
  takeEarlyEffects?(): readonly Effect[];
  takeTouched(): ReadonlySet<string>;
  isOfOwnGroup?(origin: OriginId): boolean;
  readonly nextTickMs: number;
  readonly large?: LargeCommands | undefined;
}

/** An effect that answers the token of an input. */
export type Answer = Extract<Effect, { readonly token: number }>;

/** An effect for the adapters: messages to send, calls to answer, lines to log. */
export type AdapterEffect = Exclude<Effect, Answer>;

export interface DriveLoopOptions {
  readonly machine: DriveMachine;
  readonly store: Store;
  readonly now: () => Instant;
  /** If omitted: Node's. */
  readonly timers?: Timers;
  /** Called for each effect that answers no token, when its batch is durable. */
  readonly onEffect?: (effect: AdapterEffect) => void;
  /** Called after the effects of a batch: queued packets can be sent. */
  readonly onBatch?: () => void;
  /** Called after effects that leave before their transaction is on disk. */
  readonly onSentEarly?: () => void;
  /** Inputs in one transaction at most: bounds how long a commit blocks the event loop. The value is an estimate. */
  readonly batchMax?: number;
  /** The store failed, and nothing of the batch was applied or answered. The process must stop. */
  readonly onFatal: (error: unknown) => void;
  /**
   * A callback or a listener threw; all others were still called. By default the error is thrown again in its own turn.
   */
  readonly onDefect?: (error: unknown) => void;
  /** Learns how long each round takes. */
  readonly stalls?: LoopStalls;
  /** Learns of each long wait for the disk. */
  readonly onSlowDisk?: (ms: number) => void;
}

/** An input that is answered. */
export type Question = Extract<Input, { readonly token: number }>;
type WithoutToken<T> = T extends unknown ? Omit<T, 'token'> : never;

/** The inputs of one transaction, and the topics that they changed. */
interface Batch {
  readonly inputs: Input[];
  touched: ReadonlySet<string>;
}

/** A batch takes no more inputs once it has run for this long: clients that only read are served before the next one. */
const batchMsMax = 3;

/**
 * A batch that had to wait, for the disk or for a busy event loop, may run for half of that time, up to this limit. Otherwise inputs
 * would come faster than batches take them.
 */
const lateBatchMsMax = 250;

/** A batch that serves a request merges nothing of a lagging copy, unless the copies have had no time slice for this long. */
const copyWaitMsMax = 100;

/** A time slice of the copies takes a third of the time since their last one, within these limits. */
const [copySliceMsMin, copySliceMsMax, copySliceInputsMax] = [3, 30, 256];

/** The inputs that a round must bring for a batch to wait for another, and the rounds of a batch at most. */
const [gatheredMin, roundsMax] = [4, 4];

/** Longest delay of a timer. A later time is reached in several steps. */
const tickMsMax = 60_000;

/**
 * The loop through which all state changes. It takes the inputs that have arrived (commands of clients, messages of
 * other gateways, ticks of the clock), steps the machine with each, and commits them in one transaction (group commit).
 * Only then it responds, sends and notifies: an acknowledged write is on disk, and no crash can undo what other gateways
 * were told.
 *
 * While the disk works, readers are served from the state before the commit. Inputs wait, except for those that the
 * machine can `overhear`.
 *
 * Entries of other owners' logs that come faster than they are merged wait apart from the inputs (`CopyBacklog`).
 *
 * A large command has a transaction of its own, in slices. Readers are served between them, and probes answered. Inputs wait.
 */
export class DriveLoop {
  readonly #options: DriveLoopOptions;
  readonly #listeners = new Set<CommitListener>();
  readonly #stallListeners = new Set<() => void>();
  readonly #timers: Timers;
  readonly #diskWaits: DiskWaits | undefined;
  #waiting = new Map<number, (answer: Answer) => void>();
  #queue: Input[] = [];
  readonly #copies: CopyBacklog;
  /** When the copies last had a time slice, or did not lag. */
  #copiedMs = 0;
  /** Set during a large command: runs its next slice, and returns whether that was the last one. */
  #nextSlice: (() => boolean) | undefined;
  /** Set while a commit is not on disk yet: who waits for that. */
  #afterFlush: (() => void)[] | undefined;
  /** How many queued inputs have waited through a stall. */
  #backlog = 0;
  #nextToken = 1;
  #scheduled = false;
  #scheduledAtMs = 0;
  #stopped = false;
  #cancelTick: (() => void) | undefined;
  #armedForMs = Infinity;
  #commits = 0;
  #commands = 0;

  constructor(options: DriveLoopOptions) {
    this.#options = options;
    const { store, now, onSlowDisk } = options;
    this.#timers = options.timers ?? nodeTimers;
    this.#copies = new CopyBacklog((origin) => options.machine.isOfOwnGroup?.(origin) === true);
    this.#diskWaits =
      store.disk &&
      new DiskWaits({
        disk: store.disk,
        timers: this.#timers,
        monoMs: () => now().monoMs,
        onLate: () => {
          for (const input of this.#queue.splice(0)) this.#takeLate(input);
        },
        onWaiting: (ms) => {
          if (!this.#stopped) options.machine.whileFlushing?.(ms, now());
          this.#sendEarly();
        },
        onStalled: () => {
          this.#backlog = Infinity;
          this.#stallListeners.forEach((listener) => this.#isolated(listener));
        },
        onSlow: onSlowDisk,
        onError: (error) => this.#fail(error),
      });
  }

  get stats(): { readonly commits: number; readonly commands: number; readonly queued: number } {
    return { commits: this.#commits, commands: this.#commands, queued: this.#queue.length };
  }

  /** See `CopyBacklog.stats`. */
  get copyBacklog(): CopyBacklog['stats'] {
    return this.#copies.stats;
  }

  /** Whether the machine's memory is ahead of what the store shows: a commit is not on disk yet. */
  get isFlushing(): boolean {
    return this.#afterFlush !== undefined;
  }

  /** Whether a flush has taken seconds so far. */
  get isStalled(): boolean {
    return this.#diskWaits?.isStalled === true;
  }

  /** See `DiskWaits.isSlow`. */
  get hasSlowDisk(): boolean {
    return this.#diskWaits?.isSlow === true;
  }

  /** Whether the disk has stalled, or the inputs that piled up meanwhile are still ahead of new ones. */
  get isBehind(): boolean {
    return this.isStalled || (this.#backlog > 0 && this.#queue.length > 0);
  }

  /** Calls `listener` whenever `isStalled` turns true. */
  onStall(listener: () => void): void {
    this.#stallListeners.add(listener);
  }

  /** Resolves after this many milliseconds, also while the disk has stalled. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.#timers.after(ms, resolve));
  }

  /** Resolves when the store shows all that the machine knows now. */
  flushed(): Promise<void> {
    return new Promise((resolve) =>
      this.#afterFlush === undefined ? resolve() : this.#afterFlush.push(resolve),
    );
  }

  /** Queues a command. `done` gets its outcome when it is durable. */
  propose(command: Command, done: (outcome: CommandOutcome) => void): void {
    this.ask({ kind: 'command', command }, (answer) => {
      if (answer.kind === 'answer') done(answer.outcome);
    });
  }

  /** As `propose`, for the leader of a group. The command ends with that ballot: it is not forwarded to a later leader. */
  proposeAs({ groupId, ballot }: Ballot, command: Command, done: (outcome: CommandOutcome) => void): void {
    this.ask({ kind: 'command', command, as: { groupId, ballot } }, (answer) => {
      if (answer.kind === 'answer') done(answer.outcome);
    });
  }

  /** Queues an input that the machine answers. `done` gets the answer when its batch is durable. */
  ask(question: WithoutToken<Question>, done: (answer: Answer) => void): void {
    if (this.#stopped) return;
    const token = this.#nextToken++;
    this.#waiting.set(token, done);
    this.input({ ...question, token });
  }

  /** Queues an input without an answer. */
  input(input: Input): void {
    if (this.#stopped) return;
    if (input.kind === 'received') this.#copies.sort(input, this.#enqueue);
    else this.#enqueue(input);
    this.#schedule();
  }

  readonly #enqueue = (input: Input): void => {
    if (this.#diskWaits?.isLate === true) this.#takeLate(input);
    else this.#queue.push(input);
    if (this.#nextSlice !== undefined) this.#answerProbes(input);
  };

  #takeLate(input: Input): void {
    const { machine, now } = this.#options;
    if (machine.overhear?.(input, now()) !== true) this.#queue.push(input);
    this.#answerProbes(input);
    this.#sendEarly();
  }

  onCommit(listener: CommitListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Begins to tick the machine. */
  start(): void {
    this.input({ kind: 'tick' });
  }

  /** Commits all queued inputs, then accepts no more. A sync after the next start fetches what the copies lack. */
  stop(): void {
    this.#copies.clear();
    do {
      if (!this.#stopped) this.#orFatal(() => this.#options.store.disk?.hurry());
      this.#drain();
    } while (this.#hasWork);
    this.#stopped = true;
    this.#cancelTick?.();
  }

  get #hasWork(): boolean {
    if (this.#stopped) return false;
    return this.#queue.length > 0 || this.#hasLarge || this.isFlushing || !this.#copies.isEmpty;
  }

  get #hasLarge(): boolean {
    return this.#nextSlice !== undefined || this.#options.machine.large?.isWaiting === true;
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#scheduledAtMs = this.#options.now().monoMs;
    // After this round of I/O callbacks, so that every request that was read in it joins the same commit.
    const gather = (): void => {
      const before = this.#queue.length;
      this.#timers.soon(() => this.#gather(before, 1));
    };
    if (this.#diskWaits === undefined) gather();
    else this.#diskWaits.whenIdle(gather);
  }

  /** Reads another round while rounds bring many inputs: a commit costs as much as a dozen writes. */
  #gather(before: number, round: number): void {
    const queued = this.#queue.length;
    if (queued >= before + gatheredMin && round < roundsMax)
      this.#timers.soon(() => this.#gather(queued, round + 1));
    else this.#drain();
  }

  #drain(): void {
    this.#scheduled = false;
    if (this.#hasWork && this.#options.store.disk?.isBusy() !== true) {
      this.#timed(carryingOut, () => (this.#hasLarge ? this.#runSlice() : this.#runBatch()));
    }
    if (this.#hasWork) this.#schedule();
  }

  #runSlice(): void {
    const isCommitted = this.#orFatal(() =>
      this.#timed(
        () => 'restoring a snapshot or deleting a tree',
        () => this.#slice(),
      ),
    );
    if (isCommitted === true) this.#afterCommit(this.#options.machine.takeTouched());
  }

  #runBatch(): void {
    const { store } = this.#options;
    const { disk } = store;
    const batch: Batch = { inputs: [], touched: nothing };
    const work = (): void => {
      this.#step(batch);
      // If the commit fails, the process stops, as if it had lost power before its flush.
      this.#sendEarly();
    };
    const isFlushing = this.#orFatal(() =>
      this.#timed(
        () => committing(batch.inputs),
        () => {
          if (disk === undefined) store.transact(work);
          return disk?.transact(work, (error) => this.#flushed(batch, error)) === true;
        },
      ),
    );
    if (isFlushing === false) this.#committed(batch);
    if (isFlushing !== true) return;
    this.#afterFlush = [];
    // Readers take the zones from the replica's memory, and would find them without the rows that came with them.
    if (batch.touched.has(topic.zones)) this.#orFatal(() => disk?.hurry());
  }

  #sendEarly(): void {
    const effects = this.#options.machine.takeEarlyEffects?.() ?? [];
    if (effects.length === 0) return;
    this.#carryOut(effects);
    this.#options.onSentEarly?.();
  }

  #carryOut(effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (isAnswer(effect)) this.#answer(effect);
      else this.#isolated(() => this.#options.onEffect?.(effect));
    }
  }

  #flushed(batch: Batch, error: unknown): void {
    if (error !== undefined) return this.#fail(error);
    for (const resolve of this.#afterFlush ?? []) resolve();
    this.#afterFlush = undefined;
    this.#timed(carryingOut, () => this.#committed(batch));
  }

  #committed({ inputs, touched }: Batch): void {
    const commands = inputs.reduce((sum, input) => sum + Number(input.kind === 'command'), 0);
    this.#commands += commands;
    // Only commits with commands count: the statistic shows how many commands share a commit.
    if (commands > 0) this.#commits += 1;
    this.#afterCommit(touched);
  }

  /** Undefined: the store has failed. */
  #orFatal<T>(work: () => T): T | undefined {
    try {
      return work();
    } catch (error) {
      this.#fail(error);
      return undefined;
    }
  }

  #fail(error: unknown): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#options.onFatal(error);
  }

  #afterCommit(touched: ReadonlySet<string>): void {
    const { machine, onBatch } = this.#options;
    this.#sendEarly();
    this.#carryOut(machine.takeEffects());
    // Not the same map for ever: V8 links each table that a map has outgrown to the next one, so that an old table keeps alive
    // what was in later ones, which is everything that belongs to a request.
    if (this.#waiting.size === 0) this.#waiting = new Map();
    this.#notify(touched, false);
    onBatch?.();
    this.#arm();
  }

  #notify(touched: ReadonlySet<string>, isLate: boolean): void {
    if (touched.size === 0) return;
    for (const listener of this.#listeners) this.#isolated(() => listener(touched, isLate));
  }

  #answer(effect: Answer): void {
    const done = this.#waiting.get(effect.token);
    this.#waiting.delete(effect.token);
    if (done !== undefined) this.#isolated(() => done(effect));
  }

  /** Sets the timer for the machine's next tick. */
  #arm(): void {
    const { machine, now } = this.#options;
    const nextMs = machine.nextTickMs;
    if (this.#stopped || nextMs >= this.#armedForMs) return;
    this.#cancelTick?.();
    this.#armedForMs = nextMs;
    // Rounded up, since a timer that fires early finds nothing to do.
    const delayMs = Math.min(Math.max(Math.ceil(nextMs - now().monoMs), 0), tickMsMax);
    this.#cancelTick = this.#timers.after(delayMs, () => {
      this.#armedForMs = Infinity;
      this.input({ kind: 'tick' });
    });
  }

  /** Runs a callback. The batch is committed, so an error in one callback must not keep others from their answers. */
  #isolated(work: () => void): void {
    try {
      work();
    } catch (error) {
      const { onDefect } = this.#options;
      if (onDefect !== undefined) onDefect(error);
      else
        this.#timers.soon(() => {
          throw error;
        });
    }
  }

  #timed<T>(what: () => string, work: () => T): T {
    const { stalls } = this.#options;
    return stalls === undefined ? work() : stalls.during(what, work);
  }

  #slice(): boolean {
    this.#nextSlice ??= this.#beginLarge();
    if (!this.#nextSlice()) return false;
    this.#nextSlice = undefined;
    return true;
  }

  #beginLarge(): () => boolean {
    const { machine, store, now } = this.#options;
    const steps = must(machine.large).decideNext(now());
    let keys: ManyKeys | undefined;
    let isCommitted = false;
    const advance = (): boolean => {
      const step = new Slice(() => now().monoMs).advance(steps);
      if (step.done !== true) return false;
      keys = step.value;
      machine.endBatch(now());
      return true;
    };
    const finish = (): true => {
      while (!advance());
      return true;
    };
    const slice = store.beginSliced?.(() => {
      while (this.#nextSlice !== undefined && !this.#stopped) this.#drain();
    });
    for (const input of this.#queue) this.#answerProbes(input);
    return () => {
      if (isCommitted) this.#notify(must(keys).nextPart(), true);
      else {
        isCommitted = slice?.(advance) ?? store.transact(finish);
        if (isCommitted && keys?.isEmpty === false) this.#notify(machine.takeTouched(), false);
      }
      return isCommitted && keys?.isEmpty !== false;
    };
  }

  #answerProbes(input: Input): void {
    const { machine, onEffect, onBatch } = this.#options;
    for (const ack of machine.large?.acksTo(input) ?? []) onEffect?.(ack);
    onBatch?.();
  }

  /** Moves inputs from the queue into `batch`, and steps the machine with them. */
  #step(batch: Batch): void {
    const { machine, now, batchMax = 1024 } = this.#options;
    let at = now();
    const waitedMs = at.monoMs - this.#scheduledAtMs;
    const endMs = at.monoMs + Math.max(batchMsMax, Math.min(waitedMs / 2, lateBatchMsMax));
    for (const input of this.#queue) {
      machine.step(input, at);
      this.#copies.stepped(input);
      at = now();
      if (batch.inputs.push(input) === batchMax || at.monoMs >= endMs) break;
    }
    machine.endBatch(this.#stepCopies(batch, at));
    batch.touched = machine.takeTouched();
    this.#backlog = Math.max(Math.min(this.#backlog, this.#queue.length) - batch.inputs.length, 0);
    this.#queue = this.#queue.slice(batch.inputs.length);
  }

  /** Gives the copies their time slice, if it is due. Returns the time after that. */
  #stepCopies({ inputs }: Batch, start: Instant): Instant {
    const { machine, now } = this.#options;
    let at = start;
    if (!this.#copies.isEmpty) {
      const sinceMs = at.monoMs - this.#copiedMs;
      if (sinceMs < copyWaitMsMax && inputs.some(isPartOfRequest)) return at;
      const endMs = at.monoMs + Math.max(copySliceMsMin, Math.min(sinceMs / 3, copySliceMsMax));
      for (let left = copySliceInputsMax; left > 0 && at.monoMs < endMs; left--) {
        const input = this.#copies.next();
        if (input === undefined) break;
        machine.step(input, at);
        at = now();
      }
    }
    this.#copiedMs = at.monoMs;
    return at;
  }
}

function isPartOfRequest(input: Input): boolean {
  if (input.kind !== 'received') return input.kind !== 'tick';
  return input.messages.some(({ family }) => family === 'rpc' || family === 'group');
}

const nothing: ReadonlySet<string> = new Set();

const carryingOut = (): string => 'carrying out commands and messages';

/** Names the kinds of inputs, each once. */
function committing(batch: readonly Input[]): string {
  if (batch.length === 0) return 'storing data that it has copied from elsewhere';
  const kinds = batch.map((input) => (input.kind === 'command' ? input.command.kind : input.kind));
  return `committing ${batch.length} inputs, among them ${[...new Set(kinds)].join(', ')}`;
}

function isAnswer(effect: Effect): effect is Answer {
  return 'token' in effect;
}
