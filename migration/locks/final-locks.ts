import { Task } from '../../src/kernel/task.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import { isRehearsalRule, type PhaseRule } from '../../src/state/migration/phases.ts';
import { keyOfTopic } from '../../src/state/topics.ts';
import type { KvEntry } from '../consul/read/consul-reader.ts';
import { isDenied, isLockDelay } from '../consul/write/consul-txn.ts';
import { TermKeys } from '../consul/write/term-keys.ts';
import { isFinished } from '../ports/is-over.ts';
import type { ConsulContext } from '../ports/parts.ts';
import {
  transactionsOf,
  writeTogether,
  type Write,
  type WriteOutcome,
} from '../reverse/keys/source-writes.ts';
import { DeletedLocks } from './deleted-locks.ts';
import { lockedBytesMax } from './held-locks.ts';
import { Keeper } from './keeper.ts';
import { opsToKeep } from './rules/lock-ops.ts';

const keysPerRound = 64;
/** The pause before a lock is tried again that was delayed. */
const delayRetryMs = 250;
/** The pause after a round that failed. */
const retryMs = 5000;
const empty = { value: new Uint8Array(), flags: 0n };

/**
 * Gives the keeper the locks that are first taken in `final`, where Consul may still run and nothing else is replicated to it.
 *
 * No value is written. A key that Consul lacks is created empty, and is removed two minutes after a client has deleted it at the gateways.
 * Once the migration is finished, Consul's first failure ends this work without a warning, and a new process does not begin it.
 */
export class FinalLocks {
  readonly #context: ConsulContext;
  readonly #keeper: Keeper;
  readonly #termKeys: TermKeys;
  readonly #deleted: DeletedLocks;
  readonly #task: Task;
  /** The locks that this process has seen, and whose keys still exist at the gateways or were deleted lately. */
  readonly #known = new Set<string>();
  /** The locks that may have to change at Consul. */
  readonly #due = new Set<string>();
  /** The locks that Consul has refused. They are tried again while no other key is due. */
  readonly #refused = new Set<string>();
  #retryRefusedMs = 0;
  #hasWarnedOfLimit = false;
  #stopWatching: (() => void) | undefined;

  constructor(context: ConsulContext) {
    const { gateway, consul, identity } = context;
    this.#context = context;
    this.#keeper = new Keeper(consul);
    this.#termKeys = new TermKeys(consul, identity);
    this.#deleted = new DeletedLocks(gateway.clock.monoMs);
    this.#task = new Task(gateway.clock, {
      round: () => this.#round().catch((error: unknown) => this.#failed(error)),
      retryMs,
      onProblem: (why) => gateway.log.warn({ why }, 'the keeper cannot take new locks at Consul'),
    });
  }

  start(): void {
    const { gateway, phases } = this.#context;
    if (isFinished(this.#context)) return;
    this.#stopWatching = gateway.onCommit((touched) => {
      if (!phases.rules.some(({ phase }) => phase === 'final')) return;
      for (const name of touched) {
        const key = keyOfTopic(name);
        if (key !== undefined) this.#committed(key);
      }
    });
    this.#task.start();
  }

  stop(): Promise<void> {
    this.#stopWatching?.();
    return this.#task.stop();
  }

  #committed(key: string): void {
    const row = getKv(this.#context.gateway.view, key);
    if (this.#known.has(key)) {
      if (row === undefined) this.#deleted.add(key);
      else this.#deleted.remove(key);
    } else if (row?.ix && this.#ruleOf(key) && this.#hasRoom()) {
      this.#known.add(key);
      this.#due.add(key);
    } else return;
    if (this.#task.problem === undefined) this.#task.wake();
  }

  #hasRoom(): boolean {
    const { gateway, settings } = this.#context;
    if (this.#known.size < settings.reverseKeysMax) return true;
    if (!this.#hasWarnedOfLimit)
      gateway.log.warn(
        { keys: this.#known.size },
        'the keeper takes no further locks at Consul, because it holds too many: stop Consul, or keep its clients from taking locks',
      );
    this.#hasWarnedOfLimit = true;
    return false;
  }

  /** Undefined unless the key is `final`, and this gateway acts for its owner. */
  #ruleOf(key: string): PhaseRule | undefined {
    const { gateway, phases } = this.#context;
    const rule = phases.ofKey(key);
    const isFinal = rule?.phase === 'final' && !isRehearsalRule(rule);
    return isFinal && gateway.ownerOf(key) === gateway.nodeId ? rule : undefined;
  }

  #failed(error: unknown): number {
    this.#keeper.forget();
    if (!isFinished(this.#context)) throw error;
    for (const keys of [this.#known, this.#due, this.#refused]) keys.clear();
    void this.stop();
    return Infinity;
  }

  async #round(): Promise<number> {
    for (const key of this.#deleted.takeExpired()) {
      this.#known.delete(key);
      this.#due.add(key);
    }
    const { clock } = this.#context.gateway;
    if (this.#due.size === 0 && clock.monoMs() >= this.#retryRefusedMs)
      for (const key of this.#refused.values().take(keysPerRound)) this.#due.add(key);
    const keys: string[] = [];
    for (const key of this.#due) if (keys.push(key) === keysPerRound) break;
    for (const key of keys) this.#refused.delete(key);
    let isDelayed = false;
    for (const [rule, some] of Map.groupBy(keys, (key) => this.#ruleOf(key))) {
      const wanted = some.map((key) => this.#known.has(key));
      const delayed = rule === undefined ? [] : await this.#write(rule, some);
      for (const [at, key] of some.entries()) {
        // A key that was locked again meanwhile stays due.
        if (this.#known.has(key) === wanted[at]) this.#due.delete(key);
        if (rule === undefined) this.#known.delete(key);
      }
      for (const key of delayed) this.#due.add(key);
      isDelayed ||= delayed.length > 0;
    }
    if (this.#due.size > 0) return isDelayed ? delayRetryMs : 0;
    const nextMs = Math.min(this.#deleted.nextMs, this.#refused.size > 0 ? this.#retryRefusedMs : Infinity);
    return nextMs - clock.monoMs();
  }

  /** Sets a key aside, so that it does not block the others. */
  #refuse(key: string, why: string): void {
    const { clock, log } = this.#context.gateway;
    if (isFinished(this.#context)) throw new Error(why);
    if (this.#retryRefusedMs === 0 || clock.monoMs() > this.#retryRefusedMs + retryMs)
      log.warn({ key, why }, 'the keeper cannot take a lock at Consul');
    this.#refused.add(key);
    this.#retryRefusedMs = clock.monoMs() + retryMs;
  }

  /** Resolves to the keys that must be tried again. */
  async #write(rule: PhaseRule, keys: readonly string[]): Promise<readonly string[]> {
    const { consul } = this.#context;
    const term = await this.#termKeys.check(rule);
    if (term.kind !== 'check') throw new Error(term.kind === 'stale' ? 'a later step was made' : term.why);
    const keeper = await this.#keeper.find();
    if (keeper === undefined) throw new Error('Consul creates no session for the migration token');
    const writes = (await consul.readKeys(keys)).flatMap((reading, at) => {
      if (reading.kind !== 'trouble')
        return (
          this.#writeOf(keys[at] ?? '', reading.kind === 'entry' ? reading.entry : undefined, keeper) ?? []
        );
      if (reading.unnameable !== true) this.#refuse(keys[at] ?? '', reading.why);
      return [];
    });
    const again: string[] = [];
    const transactions = [...transactionsOf(writes)];
    for (const some of transactions) {
      // There is no progress key, so the term key is checked in its place.
      const outcome = await writeTogether(consul, term.check, term.check, some);
      if (outcome.kind === 'done') continue;
      const why = 'why' in outcome ? outcome.why : `Consul refuses the transaction: ${outcome.kind}`;
      if (isAboutKey(outcome)) {
        if (some.length > 1) transactions.push(...some.map((write) => [write]));
        else for (const { key } of some) this.#refuse(key, why);
        continue;
      }
      const later = keysToRepeat(outcome);
      if (later.length === 0) {
        this.#termKeys.forget(rule.prefix);
        throw new Error(why);
      }
      again.push(...later);
      transactions.push(...transactionsOf(some.filter(({ key }) => !later.includes(key))));
    }
    return again;
  }

  #writeOf(key: string, there: KvEntry | undefined, keeper: string): Write | undefined {
    const [session, index, content] = [there?.session ?? '', there?.modifyIndex ?? 0, there ?? empty];
    if (!this.#known.has(key))
      return session === keeper && content.value.length === 0 ? { key, content: null, index } : undefined;
    if (session === keeper || content.value.length > lockedBytesMax) return undefined;
    return { key, content, index, ops: opsToKeep(session, keeper) };
  }
}

/** Whether one key of the transaction may be the reason why Consul has refused it. */
function isAboutKey(outcome: WriteOutcome): boolean {
  if (outcome.kind === 'trouble') return isDenied(outcome.why);
  return outcome.kind === 'too-large' || outcome.kind === 'unnameable';
}

/** The keys that have just changed at Consul, or are in a lock-delay there. Empty after any other failure. */
function keysToRepeat(outcome: WriteOutcome): readonly string[] {
  if (outcome.kind === 'changed') return outcome.keys;
  if (outcome.kind !== 'lock-refused') return [];
  return [...outcome.reasons].flatMap(([key, why]) => (isLockDelay(why) ? key : []));
}
