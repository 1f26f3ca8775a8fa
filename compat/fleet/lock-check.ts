import { inTime, type Clock } from '../../src/kernel/clock.ts';
import type { Demand, NotFresh } from '../wire/freshness.ts';
import { isOfKeys, type ReadScope } from '../wire/read-scope.ts';
import { notOwnedText } from '../wire/refusal-reply.ts';
import type { Confirmation, Freshness } from './fleet-port.ts';
import type { LockHolders, OwnLock } from './lock-holders.ts';
import { neverProvedMs } from './zone-freshness.ts';

interface LockCheckPort {
  readonly clock: Clock;
  readonly freshness: (scope: ReadScope) => Freshness;
  readonly confirm: (scope: ReadScope) => Promise<Confirmation>;
}

/** No lock is in doubt in a younger copy. A session ends two TTLs after its last renewal, and a TTL is at least this long by default. */
const ageMsMin = 10_000;

/** How long an owner has to confirm a lock that is in doubt. */
const confirmMsMax = 2000;

const checkEveryMs = 500;

const everyKey: ReadScope = { kind: 'prefix', prefix: '' };

type Verdict = Promise<NotFresh | undefined>;

/**
 * Rule F7 of before-read.ts. For a lock with the default lock-delay, whose session has a TTL of 15 s:
 *
 *      0 s   this gateway last hears of the lock's owner, in another region
 *     15 s   the lock is in doubt, and the owner is asked
 *     17 s   the holder's waiting query gets 500, and so does each retry, at once
 *     55 s   at the earliest, the owner gives the lock to a successor
 *
 * It refuses requests, not results, so other clients keep sharing the result of the same read.
 */
export class LockCheck {
  readonly #port: LockCheckPort;
  readonly #holders: LockHolders;
  /** By zone: the open question to its owner. All readers share it, so once it is late they are refused at once. */
  readonly #questions = new Map<string, Verdict>();
  /** One for each waiting query that may be a lock's monitor. */
  readonly #checks = new Set<() => void>();
  #isTimerSet = false;

  constructor(port: LockCheckPort, holders: LockHolders) {
    this.#holders = holders;
    this.#port = port;
  }

  /** Returns no promise when no lock is in doubt. */
  refusal(scopes: readonly ReadScope[], demand: Demand): Verdict | undefined {
    if (!mayShowLock(scopes, demand)) return undefined;
    const doubted = scopes
      .filter((scope) => this.#isOld(isOfKeys(scope) ? scope : everyKey))
      .flatMap((scope) => this.#holders.in(scope, demand.reader))
      .filter((lock) => this.#doubtMs(lock) > 0);
    if (doubted.length === 0) return undefined;
    return Promise.all(doubted.map((lock) => this.#insist(lock))).then((all) => all.find(Boolean));
  }

  /** See `FreshnessCheck.whileWaiting`. */
  watch(scopes: readonly ReadScope[], demand: Demand, endWait: () => void): (() => void) | undefined {
    if (!mayShowLock(scopes, demand)) return undefined;
    const check = (): void =>
      void this.refusal(scopes, demand)?.then(
        (refusal) => refusal && this.#checks.delete(check) && endWait(),
      );
    this.#checks.add(check);
    this.#setTimer();
    return () => this.#checks.delete(check);
  }

  #setTimer(): void {
    if (this.#isTimerSet || this.#checks.size === 0) return;
    this.#isTimerSet = true;
    this.#port.clock.after(checkEveryMs, () => {
      this.#isTimerSet = false;
      this.#setTimer();
      if (this.#checks.size > 0 && this.#isOld(everyKey)) for (const check of this.#checks) check();
    });
  }

  #isOld(scope: ReadScope): boolean {
    return this.#port.freshness(scope).lastContactMs > ageMsMin;
  }

  /** For how long the lock has been in doubt. */
  #doubtMs({ key, delayMs }: OwnLock): number {
    return this.#port.freshness({ kind: 'key', key }).lastContactMs - Math.max(ageMsMin, delayMs);
  }

  /** A question fails at once while the owner counts as failed. That owner gets its full time too, since it may have only stalled. */
  async #insist(lock: OwnLock): Verdict {
    for (;;) {
      const refusal = await (this.#questions.get(lock.zone) ?? this.#ask(lock));
      const doubtMs = this.#doubtMs(lock);
      if (refusal === undefined || doubtMs <= 0) return undefined;
      if (doubtMs >= confirmMsMax) return refusal;
      await this.#port.clock.sleep(checkEveryMs);
    }
  }

  #ask({ key, zone }: OwnLock): Verdict {
    const scope = { kind: 'key', key } as const;
    const asked = this.#port.confirm(scope).finally(() => this.#questions.delete(zone));
    // A gateway that has just started has not seen the owner silent yet.
    const isNew = this.#port.freshness(scope).lastContactMs >= neverProvedMs;
    const verdict = (isNew ? asked : inTime(this.#port.clock, confirmMsMax, asked)).then((said) => {
      if (said?.kind === 'confirmed') return undefined;
      const text = said
        ? notOwnedText({ ...said, kind: 'not-owned' })
        : `No cluster leader: the owner of zone ${JSON.stringify(zone)} does not confirm a lock that this client may hold`;
      return { kind: 'not-fresh', text } as const;
    });
    this.#questions.set(zone, verdict);
    return verdict;
  }
}

function mayShowLock(scopes: readonly ReadScope[], { consistency, isOfNames }: Demand): boolean {
  return consistency !== 'stale' && !isOfNames && scopes.some(({ kind }) => kind !== 'catalog');
}
