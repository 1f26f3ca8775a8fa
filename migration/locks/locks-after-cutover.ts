import { getKv } from '../../src/state/kv/kv.ts';
import { lockDelayMsMax } from '../../src/state/kv/lock-delays.ts';
import { authorityOf, type PhaseRule } from '../../src/state/migration/phases.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { PartContext } from '../ports/parts.ts';
import { isLockDelay, putOp, txnBody } from '../consul/write/consul-txn.ts';
import { lastMoveMs } from '../fleet/last-move.ts';
import { grantAgeMsMax } from './lent-lock-delays.ts';
import type { WantedLock } from './lock-refusal.ts';
import type { Consul } from '../consul/consul.ts';
import { ask } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { inTime } from '../../src/kernel/clock.ts';

/** How long a lock waits for Consul, and for the keeper. It must end within the write pause of a rollback. */
const waitMs = 1000;
const noSession = '00000000-0000-0000-0000-000000000000';

/** `unknown`: the lock is neither granted nor refused, since `false` would tell the client that it is taken. */
export type LockCheck =
  | { readonly kind: 'free' | 'delayed' | 'held' }
  | { readonly kind: 'unknown'; readonly text: string };

/**
 * Decides whether a lock may be granted in the minute after a cutover, which is the longest lock-delay. It may not while
 *
 * - a lock-delay runs at Consul. Consul's API shows none, and a key looks the same whether its holder released it or died. But
 *   a transaction that locks it with a session that does not exist fails with `lock delay` before it fails with `invalid
 *   session`, and changes nothing;
 * - the keeper has not taken the lock at Consul yet, where a contender could then get it too.
 *
 * Once both are ruled out for a key, neither returns. The minute counts from when the step arrives at this gateway, or from the start of
 * this process.
 */
export class LocksAfterCutover {
  readonly #context: PartContext;
  /** By prefix: the term of the cutover, and the end of its minute on the monotonic clock. */
  readonly #minutes = new Map<string, { readonly term: number; readonly endMs: number }>();
  #lastEndMs = 0;
  /** The keys that `check` has found free in these minutes. */
  readonly #cleared = new Set<string>();
  #stop: (() => void) | undefined;

  constructor(context: PartContext) {
    this.#context = context;
  }

  start(): void {
    this.#stop = this.#context.phases.onChange(() => this.#look());
    this.#look();
  }

  stop(): void {
    this.#stop?.();
  }

  /** Whether `check` must be called before a lock is granted. */
  isInDoubt({ key, session }: WantedLock): boolean {
    const { gateway, phases } = this.#context;
    const nowMs = gateway.clock.monoMs();
    if (nowMs >= this.#lastEndMs && this.#cleared.size > 0) this.#cleared.clear();
    const rule = nowMs < this.#lastEndMs && !this.#cleared.has(key) ? phases.ofKey(key) : undefined;
    if (rule === undefined || nowMs >= (this.#minutes.get(rule.prefix)?.endMs ?? 0)) return false;
    return getKv(gateway.view, key)?.ix !== session.toLowerCase();
  }

  async check(lock: WantedLock): Promise<LockCheck> {
    const { key } = lock;
    const { gateway, phases, consul } = this.#context;
    const endMs = this.#lastEndMs;
    const [atConsul, isKept] = await Promise.all([
      consul === undefined ? 'free' : inTime(gateway.clock, waitMs, this.#askConsul(consul.forClient, key)),
      this.#untilKept(key),
    ]);
    // After `final` Consul may be turned off at any time.
    const isSilent = atConsul === undefined && phases.ofKey(key)?.phase !== 'final';
    if (atConsul !== 'delayed' && !isSilent && isKept) {
      if (endMs === this.#lastEndMs) this.#cleared.add(key);
      return { kind: 'free' };
    }
    // Whatever is in doubt, a lock that another session holds would not be granted.
    if (atConsul !== 'delayed' && (await this.#isHeldByAnother(lock))) return { kind: 'held' };
    const doubt = isSilent
      ? 'Consul does not say whether a lock-delay from before the cutover still runs'
      : 'a client of Consul could still take it too';
    const why = atConsul === 'delayed' ? 'a lock-delay runs' : doubt;
    gateway.log.info({ key, why }, 'a lock is not granted yet after the cutover');
    if (atConsul === 'delayed') return { kind: 'delayed' };
    const text = `the lock ${JSON.stringify(key)} cannot be granted yet: ${why}. Nothing was written: try again`;
    return { kind: 'unknown', text };
  }

  /** The key's owner confirms the holder, since this copy may lack a release. */
  async #isHeldByAnother({ key, session, mayBeFreed }: WantedLock): Promise<boolean> {
    const { gateway } = this.#context;
    const holder = getKv(gateway.view, key)?.ix ?? '';
    if (mayBeFreed || ['', session.toLowerCase()].includes(holder) || !getSession(gateway.view, session))
      return false;
    const nothing = { value: new Uint8Array(), flags: 0n, index: 0n };
    const check = { kind: 'kv', verb: 'check-session', key, session: holder, ...nothing } as const;
    // A transaction that only reads would be decided from this copy. This write always fails.
    const write = { ...check, verb: 'unlock', session: noSession } as const;
    const outcome = await gateway.propose({ kind: 'txn', ops: [check, write] });
    return outcome.kind === 'txn' && outcome.errors[0]?.opIndex === 1;
  }

  /** Undefined: Consul does not tell. */
  async #askConsul(consul: Consul, key: string): Promise<'free' | 'delayed' | undefined> {
    const mode = { kind: 'acquire', session: noSession } as const;
    const op = putOp({ kind: 'kv-put', key, flags: 0n, value: new Uint8Array(), mode }, 0n);
    const answer = await consul.txn(txnBody([], [op], []));
    const said = answer.kind === 'answer' ? answer.said : undefined;
    const what = said?.kind === 'failed' ? (said.errors[0]?.what ?? '') : '';
    if (isLockDelay(what)) return 'delayed';
    return what.startsWith('invalid session') ? 'free' : undefined;
  }

  /** True also if the key's owner does not respond: it then grants no lock either, or is of a release without a keeper. */
  async #untilKept(key: string): Promise<boolean> {
    const { gateway } = this.#context;
    const ownerId = gateway.ownerOf(key);
    const owner = gateway.gateways().find(({ nodeId, alive }) => nodeId === ownerId && alive);
    if (owner === undefined) return true;
    return ask(gateway, owner.nodeName, calls.untilKept, { key, waitMs }).catch(() => true);
  }

  #look(): void {
    const { gateway, phases } = this.#context;
    const isRecent = (rule: PhaseRule): boolean =>
      gateway.clock.fleetMs() - lastMoveMs(rule) <= grantAgeMsMax;
    for (const rule of phases.rules) {
      const { of, prefix, phase, term } = rule;
      if (of !== 'kv' || authorityOf(phase) !== 'here' || !isRecent(rule)) continue;
      if (this.#minutes.get(prefix)?.term === term) continue;
      this.#lastEndMs = gateway.clock.monoMs() + lockDelayMsMax;
      this.#cleared.clear();
      this.#minutes.set(prefix, { term, endMs: this.#lastEndMs });
    }
  }
}
