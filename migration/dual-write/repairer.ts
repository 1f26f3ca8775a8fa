import { backoffMs } from '../../src/kernel/backoff.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { TokenBucket } from '../../src/kernel/token-bucket.ts';
import { Kind } from '../../src/state/kinds.ts';
import { authorityOf } from '../../src/state/migration/phases.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import type { OwnWrites } from './own-writes.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { Phases } from '../ports/parts.ts';
import { isGatewayKey } from '../consul/rules/gateway-keys.ts';
import { kvAbsence, kvRecord } from '../consul/rules/kv-record.ts';
import { repairCauses, type IntentLog, type RepairCause } from './intent-log.ts';
import type { KeyMutexes } from './key-mutexes.ts';
import { deleteInParts, relay } from './relay.ts';
import { isTree, keyTarget, pathOf, type WriteTarget } from '../consul/rules/write-target.ts';
import type { Consul } from '../consul/consul.ts';
import { readNames } from '../consul/read/key-reading.ts';
import { Task } from '../../src/kernel/task.ts';

export interface RepairerOptions {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly consul: Consul;
  readonly intents: IntentLog;
  readonly mutexes: KeyMutexes;
  readonly ownWrites: OwnWrites;
  /** Is told of what a refused compare-and-set has found at Consul, before it is stored. Replication will not see that change. */
  readonly onRefreshed: (record: MirrorRecord) => void;
}

/** For each cause, so that many repairs of one cause do not keep the few of another waiting. The value is an estimate. */
const limits = { perSecond: 50, burst: 25 };
const atOnce = 4;
const backoff = { firstMs: 500, ceilingMs: 60_000 };
const sleepMsMax = 60_000;

/**
 * Makes the repairs of the intent log: reads each key at Consul, consistently, and stores the result at this gateway. A repair
 * names a key and no operation, so it does not matter what happened in between.
 */
export class Repairer {
  readonly #options: RepairerOptions;
  readonly #buckets = new Map<RepairCause, TokenBucket>();
  readonly #failed = new Map<WriteTarget, { readonly tries: number; readonly dueMs: number }>();
  readonly #countDone: () => void;
  readonly #countFailed: () => void;
  readonly #task: Task;
  #problem: string | undefined;

  constructor(options: RepairerOptions) {
    this.#options = options;
    const { metrics } = options.gateway;
    this.#countDone = metrics.counter('dual.repaired');
    this.#countFailed = metrics.counter('dual.repair_failures');
    this.#task = new Task(options.gateway.clock, { round: () => this.#round(), retryMs: backoff.firstMs });
    options.intents.onRepair(this.#task.wake);
  }

  /** Why the last repair failed; undefined: it did not. */
  get problem(): string | undefined {
    return this.#problem;
  }

  start(): void {
    this.#task.start();
  }

  stop(): Promise<void> {
    return this.#task.stop();
  }

  /** Reads a target at Consul after a client's write, and stores what is there. Resolves to why that failed, or to undefined. */
  lookUp(target: WriteTarget): Promise<string | undefined> {
    return this.#lookUp(this.#options.consul.forClient, target, true);
  }

  /** As `lookUp`, for a key that the client's request has not changed. Never rejects. */
  refresh(key: string): Promise<string | undefined> {
    return this.#lookUpKey(this.#options.consul.forClient, key, false, true).catch(errorText);
  }

  /** `isOwn`: a write of this gateway may have caused what is found. */
  #lookUp(consul: Consul, target: WriteTarget, isOwn: boolean): Promise<string | undefined> {
    return isTree(target)
      ? this.#lookUpTree(consul, target, isOwn)
      : this.#lookUpKey(consul, pathOf(target), isOwn);
  }

  async #round(): Promise<number> {
    const { due, waitMs } = this.#next();
    if (due.length === 0) return Math.max(1, waitMs);
    await Promise.all(due.map((target) => this.#repair(target)));
    return 0;
  }

  /** The next repairs that may be made, or how long until there is one. */
  #next(): { readonly due: readonly WriteTarget[]; readonly waitMs: number } {
    const { gateway, intents } = this.#options;
    const nowMs = gateway.clock.monoMs();
    const due: WriteTarget[] = [];
    let waitMs = sleepMsMax;
    const spent = new Set<RepairCause>();
    for (const [target, { cause }] of intents.repairs) {
      if (due.length >= atOnce || spent.size === repairCauses.length) break;
      if (spent.has(cause)) continue;
      const failed = this.#failed.get(target);
      if (failed !== undefined && failed.dueMs > nowMs) {
        waitMs = Math.min(waitMs, failed.dueMs - nowMs);
        continue;
      }
      const bucket = this.#buckets.get(cause) ?? new TokenBucket(limits.perSecond, limits.burst, nowMs);
      this.#buckets.set(cause, bucket);
      if (!bucket.tryTake(1, nowMs)) {
        spent.add(cause);
        waitMs = Math.min(waitMs, bucket.waitMs(nowMs));
        continue;
      }
      due.push(target);
    }
    return { due, waitMs };
  }

  async #repair(target: WriteTarget): Promise<void> {
    const { gateway, intents } = this.#options;
    const problem = await this.#lookUpAlone(target);
    if (problem !== undefined && this.#problem === undefined) {
      gateway.log.warn({ why: problem }, 'a key could not be looked up at Consul: retrying');
    }
    this.#problem = problem;
    if (problem === undefined) {
      this.#failed.delete(target);
      intents.repaired(target);
      this.#countDone();
      return;
    }
    const tries = (this.#failed.get(target)?.tries ?? 0) + 1;
    const delayMs = backoffMs(tries - 1, backoff, gateway.random());
    this.#failed.set(target, { tries, dueMs: gateway.clock.monoMs() + delayMs });
    this.#countFailed();
  }

  /** As `lookUp`, while no write of the target is under way. Never rejects. */
  async #lookUpAlone(target: WriteTarget): Promise<string | undefined> {
    const { intents, mutexes } = this.#options;
    const release = await mutexes.take([target]);
    if (release === undefined) return 'it keeps being written';
    try {
      return await this.#lookUp(this.#options.consul, target, intents.repairs.get(target)?.cause !== 'asked');
    } catch (error) {
      return errorText(error);
    } finally {
      release();
    }
  }

  async #lookUpKey(
    consul: Consul,
    key: string,
    isOwn: boolean,
    isRefresh = false,
  ): Promise<string | undefined> {
    const { gateway, phases } = this.#options;
    if (!this.#isSources(key)) return undefined;
    const { rules } = phases;
    const reading = await consul.readKey(key);
    if (reading.kind === 'trouble') return reading.why;
    const record = reading.kind === 'entry' ? kvRecord(reading.entry) : kvAbsence(key, reading.index);
    if (isOwn) {
      this.#noteOwn(record);
      this.#options.ownWrites.lookedUp(key, record.stamp);
    } else if (isRefresh) this.#options.onRefreshed(record);
    return relay(gateway, phases, [record], rules);
  }

  /** Deletes this replica's keys below a prefix that Consul lacks. Keys that only Consul has are left to replication. */
  async #lookUpTree(consul: Consul, target: WriteTarget, isOwn: boolean): Promise<string | undefined> {
    const { gateway, phases, intents } = this.#options;
    const prefix = pathOf(target);
    const { rules } = phases;
    const there = await readNames(consul.reader, prefix);
    if (there === undefined) return 'the names below a prefix could not be read';
    const keep = (key: string): boolean => there.names.has(key) || !this.#isSources(key);
    const store = async (part: readonly MirrorRecord[]): Promise<string | undefined> => {
      if (isOwn) for (const record of part) this.#noteOwn(record);
      const problem = await relay(gateway, phases, part, rules);
      if (problem !== undefined) return problem;
      // The list's index may be older than a stored key. Such keys are read one by one.
      const left = part.filter(({ key }) => isLive(gateway, key)).map(({ key }) => keyTarget(key));
      if (left.length > 0) intents.addRepairs(left, intents.repairs.get(target)?.cause ?? 'asked');
      return undefined;
    };
    const deleted = await deleteInParts(
      this.#options,
      { prefixes: [prefix], index: there.index, keep },
      store,
    );
    return deleted.problem ?? store(deleted.last);
  }

  /** Whether Consul owns the key, and it is a key of clients. */
  #isSources(key: string): boolean {
    const rule = this.#options.phases.ofKey(key);
    return rule !== undefined && authorityOf(rule.phase) === 'source' && !isGatewayKey(key);
  }

  /**
   * Records the result of this gateway's write. Consul does not tell when a key was deleted, only that it happened after the
   * stored entry.
   */
  #noteOwn({ key, stamp, value, ix }: MirrorRecord): void {
    const { gateway, ownWrites } = this.#options;
    const deleted = value === null;
    const stored = gateway.view.get(Kind.kv, key)?.stamp ?? 0;
    if (deleted && stored < stamp) ownWrites.note(key, { index: stored + 1, deleted });
    ownWrites.note(key, { index: stamp, deleted, locked: ix !== null });
  }
}

function isLive({ view }: GatewayPort, key: string): boolean {
  return (view.get(Kind.kv, key)?.value ?? null) !== null;
}
