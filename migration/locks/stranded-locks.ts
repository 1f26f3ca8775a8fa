// Locks that the keeper holds although Consul owns their keys.
//
// Promise: such a lock does not last, and never gets two holders.
//
// Cause: a snapshot of Consul from a cutover has the keeper as the holder of every lock, and may be restored after a rollback.
//
// Mechanism: the zone's owner frees the lock once its last holder has had the time to notice the loss. It never returns the lock to
// that holder: the restored value may name an earlier leader, and clients find their leader by that value. If the holder's session
// has the behavior `delete`, the key is deleted: Patroni elects no leader while the key exists. The keeper itself stays, because it
// may hold the locks of another prefix that is cut over. Each transaction checks the term key, so it fails once a cutover has begun.

import { sessionTtlMs } from '../../compat/routes/session/decode.ts';
import { Task } from '../../src/kernel/task.ts';
import { Kind } from '../../src/state/kinds.ts';
import { lockDelayMsMax } from '../../src/state/kv/lock-delays.ts';
import { authorityOf, type PhaseRule } from '../../src/state/migration/phases.ts';
import { keyOfTopic } from '../../src/state/topics.ts';
import type { KvEntry } from '../consul/read/consul-reader.ts';
import { keyTarget } from '../consul/rules/write-target.ts';
import { deleteOp, entryOf, putOp, txnBody } from '../consul/write/consul-txn.ts';
import { TermKeys } from '../consul/write/term-keys.ts';
import type { OwnWrites } from '../dual-write/own-writes.ts';
import type { ConsulContext, MigrationPart } from '../ports/parts.ts';
import type { PartsStatus } from '../status.ts';
import { locksBelow } from './held-locks.ts';
import { isKeeper } from './keeper.ts';
import { SourceSessions, type SourceSession } from './source-sessions.ts';

const lookMs = 2000;
/** In `passthrough` the replica does not show who holds a lock, so Consul is asked this often. */
const blindMs = 30_000;
/** A holder that is cut off meanwhile gets its first error after 17 s, and Vault gives up 10 s later. */
const noticeMsMin = 30_000;

interface Holders {
  readonly now: string;
  /** Who held the lock directly before. Undefined: nobody, or this process has not seen it. */
  readonly before?: string | undefined;
}

/** How a holder's lock is freed. */
interface Freeing {
  /** How long the holder may need to notice the loss. */
  readonly delayMs: number;
  readonly deletesKey: boolean;
}

const ofUnknownHolder: Freeing = { delayMs: noticeMsMin, deletesKey: false };

export interface StrandedLocksParts {
  readonly ownWrites: OwnWrites | undefined;
  readonly isStepping: () => boolean;
}

export class StrandedLocks implements MigrationPart<PartsStatus['strandedLocks']> {
  readonly #context: ConsulContext;
  readonly #parts: StrandedLocksParts;
  readonly #sessions: SourceSessions;
  readonly #termKeys: TermKeys;
  readonly #task: Task;
  /** By locked key, as the replica has shown them. */
  readonly #holders = new Map<string, Holders>();
  /** The holders of the last round. A lock that is held for a moment only causes no request. */
  #lastHolders: ReadonlySet<string> = new Set();
  /** For the holders that are known not to be the keeper. */
  #freeings: ReadonlyMap<string, Freeing> = new Map();
  /** By key: since when it is known to be stranded. */
  #sinceMs = new Map<string, number>();
  #blindDueMs = 0;
  #stopWatching: (() => void) | undefined;

  constructor(context: ConsulContext, parts: StrandedLocksParts) {
    this.#context = context;
    this.#parts = parts;
    this.#sessions = new SourceSessions(context.consul);
    this.#termKeys = new TermKeys(context.consul, context.identity);
    this.#task = new Task(context.gateway.clock, { round: () => this.#round(), retryMs: 2 * lookMs });
  }

  start(): void {
    const { gateway } = this.#context;
    for (const { key, session } of locksBelow(gateway.view, '')) this.#holders.set(key, { now: session });
    this.#stopWatching = gateway.onCommit((touched) => {
      for (const name of touched) {
        const key = keyOfTopic(name);
        if (key !== undefined) this.#noteHolder(key);
      }
    });
    this.#task.start();
  }

  stop(): Promise<void> {
    this.#stopWatching?.();
    return this.#task.stop();
  }

  status(): PartsStatus['strandedLocks'] {
    const count = this.#sinceMs.size;
    return { count, problem: count > 0 ? (this.#task.problem ?? null) : null };
  }

  #noteHolder(key: string): void {
    const row = this.#context.gateway.view.get(Kind.kv, key);
    const [now, before] = [row?.value && row.ix, this.#holders.get(key)?.now];
    if (!now) this.#holders.delete(key);
    else if (now !== before) this.#holders.set(key, { now, before });
  }

  /** Undefined unless Consul owns the key, and this gateway its zone. */
  #ruleOf(key: string): PhaseRule | undefined {
    const { gateway, phases } = this.#context;
    const rule = phases.known ? phases.ofKey(key) : undefined;
    return rule && authorityOf(rule.phase) === 'source' && gateway.ownerOf(key) === gateway.nodeId
      ? rule
      : undefined;
  }

  async #round(): Promise<number> {
    const stranded = await this.#find();
    const nowMs = this.#context.gateway.clock.monoMs();
    this.#sinceMs = new Map(stranded.map(({ entry: { key } }) => [key, this.#sinceMs.get(key) ?? nowMs]));
    const problems: string[] = [];
    for (const { entry, delayMs, deletesKey } of stranded) {
      if (nowMs - (this.#sinceMs.get(entry.key) ?? nowMs) < delayMs) continue;
      const problem = await this.#free(entry, deletesKey);
      if (problem !== undefined) problems.push(`${JSON.stringify(entry.key)}: ${problem}`);
    }
    if (problems.length > 0) throw new Error(problems[0]);
    // Consul sends all sessions at once, so a long list is read less often.
    return lookMs + 2 * this.#sessions.listed;
  }

  async #find(): Promise<readonly (Freeing & { readonly entry: KvEntry })[]> {
    const { gateway, consul } = this.#context;
    const isBlind = (key: string): boolean => this.#ruleOf(key)?.phase === 'passthrough';
    const own = [...this.#holders].filter(([key]) => this.#ruleOf(key) !== undefined);
    const looksBlindly = gateway.clock.monoMs() >= this.#blindDueMs;
    if (looksBlindly) this.#blindDueMs = gateway.clock.monoMs() + blindMs;
    const suspects = own.filter(([key, { now }]) =>
      isBlind(key)
        ? looksBlindly || this.#sinceMs.has(key)
        : this.#lastHolders.has(now) && !this.#freeings.has(now),
    );
    this.#lastHolders = new Set(own.map(([, { now }]) => now));
    if (suspects.length === 0) return [];

    const list = await this.#sessions.list(0);
    if (list.kind === 'untrusted') throw new Error(`Consul's sessions cannot be read: ${list.why}`);
    const keepers = new Set(list.sessions.filter(isKeeper).map(({ id }) => id));
    const alive = new Map(
      list.sessions.filter(({ id }) => !keepers.has(id)).map((session) => [session.id, freeingOf(session)]),
    );
    const needed = new Set(own.flatMap(([, { now, before }]) => [now, before]));
    this.#freeings = new Map([...this.#freeings, ...alive].filter(([id]) => needed.has(id)));
    const kept = suspects.filter(([key, { now }]) => keepers.has(now) || (keepers.size > 0 && isBlind(key)));
    if (kept.length === 0) return [];

    return (await consul.readKeys(kept.map(([key]) => key))).flatMap((reading) => {
      if (reading.kind === 'trouble')
        throw new Error(`a locked key cannot be read at Consul: ${reading.why}`);
      if (reading.kind === 'absent' || !keepers.has(reading.entry.session)) return [];
      const { entry } = reading;
      const { now = '', before = '' } = this.#holders.get(entry.key) ?? {};
      const last = now === entry.session ? before : now;
      return [{ entry, ...(this.#freeings.get(last) ?? ofUnknownHolder) }];
    });
  }

  /** Returns why that has failed. */
  async #free(entry: KvEntry, deletesKey: boolean): Promise<string | undefined> {
    const { gateway, consul, proxy } = this.#context;
    const { key, flags, value, session, modifyIndex } = entry;
    const rule = this.#ruleOf(key);
    if (rule === undefined || this.#parts.isStepping()) return undefined;
    const term = await this.#termKeys.check(rule);
    if (term.kind !== 'check') return term.kind === 'stale' ? 'a cutover has begun' : term.why;
    const op = deletesKey
      ? deleteOp({ kind: 'kv-delete', key }, 0n)
      : putOp({ kind: 'kv-put', key, flags, value, mode: { kind: 'release', session } }, 0n);
    // Consul does not return the index of a deletion.
    if (deletesKey) this.#parts.ownWrites?.noteUnindexed([keyTarget(key)], modifyIndex);
    const answer = await consul.txn(txnBody([term.check, { key, index: modifyIndex }], [op], []));
    if (answer.kind !== 'answer' || answer.said.kind !== 'done') {
      this.#termKeys.forget(rule.prefix);
      return answer.kind === 'answer' ? answer.text.slice(0, 200) : answer.why;
    }
    const written = deletesKey ? undefined : entryOf(answer.said.results.at(-1), value);
    if (written !== undefined) {
      proxy.sawIndex(written.modifyIndex);
      this.#parts.ownWrites?.note(key, { index: written.modifyIndex, deleted: false });
    }
    this.#sinceMs.delete(key);
    const outcome = deletesKey
      ? 'its key was deleted'
      : 'it was freed. If its clients elect no leader, delete the key';
    gateway.log.warn({ key }, `the keeper held a lock that Consul owns, as after a restore: ${outcome}`);
    return undefined;
  }
}

/** A holder that watches its lock stops within the lock-delay. A holder that polls, as Patroni does, reads it at least once in a TTL. */
function freeingOf({ lockDelayNs, ttl, behavior }: SourceSession): Freeing {
  const delayMs = Math.min(Math.max(lockDelayNs / 1e6, sessionTtlMs(ttl), noticeMsMin), lockDelayMsMax);
  return { delayMs, deletesKey: behavior === 'delete' };
}
