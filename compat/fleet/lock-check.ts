import { inTime, type Clock } from '../../src/kernel/clock.ts';
import { lockDelayMsMax } from '../../src/state/kv/lock-delays.ts';
import { neverProvedMs, type Demand, type Fresh, type NotFresh } from '../wire/freshness.ts';
import { isOfKeys, type ReadScope } from '../wire/read-scope.ts';
import { notOwnedText } from '../wire/refusal-reply.ts';
import type { Confirmation, Freshness } from './fleet-port.ts';
import type { LockHolders, OwnLock } from './lock-holders.ts';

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

/** A read with more locks in doubt asks once for each zone, and then needs the whole log of its owner. */
const questionsMax = 64;

const everyKey: ReadScope = { kind: 'prefix', prefix: '' };

type Verdict = Promise<NotFresh | undefined>;

/** What a question is about: one lock, or all of its zone. */
type Extent = 'key' | 'zone';

const subjectOf = (lock: OwnLock, extent: Extent): string => `${extent} ${lock[extent]}`;

/**
 * Rule F7 of before-read.ts. For a lock with the default lock-delay, whose session has a TTL of 15 s:
 *
 *      0 s   this gateway last hears of the lock's owner, in another region
 *     15 s   the lock is in doubt, and the owner is asked
 *     17 s   the holder's waiting query gets 500, and so does each retry, at once
 *     55 s   at the earliest, the owner gives the lock to a successor
 *
 * A gateway that still receives, but cannot send, hears that it is declared failed. The locks of its own node are in doubt from then
 * on, since their sessions end. A holder at a server of Consul is told as early.
 *
 * It refuses requests, not results, so other clients keep sharing the result of the same read.
 */
export class LockCheck {
  readonly #port: LockCheckPort;
  readonly #holders: LockHolders;
  /** By subject: the open question to its owner. All readers share it, so once it is late they are refused at once. */
  readonly #questions = new Map<string, Verdict>();
  /** By subject, oldest first: when the owner last confirmed it in an old copy. */
  readonly #confirmedMs = new Map<string, number>();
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
    const extent = doubted.length > questionsMax ? 'zone' : 'key';
    // The lock with the shortest lock-delay stands for its zone.
    const [first, ...others] = new Map(
      doubted.toSorted((a, b) => b.delayMs - a.delayMs).map((lock) => [lock[extent], lock]),
    ).values();
    if (first === undefined) return undefined;
    // In a cut the first question decides, however many locks a list has.
    return this.#insist(first, extent).then(
      async (refusal) =>
        refusal ?? (await Promise.all(others.map((lock) => this.#insist(lock, extent)))).find(Boolean),
    );
  }

  /** See `FreshnessCheck.whileWaiting`. */
  watch(
    scopes: readonly ReadScope[],
    demand: Demand,
    endWait: (refusal: NotFresh) => void,
  ): (() => void) | undefined {
    if (!mayShowLock(scopes, demand)) return undefined;
    const check = (): void =>
      void this.refusal(scopes, demand)?.then(
        (refusal) => refusal && this.#checks.delete(check) && endWait(refusal),
      );
    this.#checks.add(check);
    this.#setTimer();
    return () => this.#checks.delete(check);
  }

  /**
   * For a monitor that comes, or comes again through another gateway, while the owner is silent. It fares as one that was already
   * waiting: its check is repeated until the lock is in doubt.
   */
  async whileSure(
    scopes: readonly ReadScope[],
    demand: Demand,
    first: Promise<Fresh | NotFresh>,
    again: () => Fresh | Promise<Fresh | NotFresh>,
  ): Promise<Fresh | NotFresh> {
    const { clock } = this.#port;
    const startMs = clock.monoMs();
    let stop: (() => void) | undefined;
    const doubted = new Promise<NotFresh>((resolve) => (stop = this.watch(scopes, demand, resolve)));
    let refusal: NotFresh | undefined;
    void doubted.then((said) => (refusal = said));
    const isSure = (lock: OwnLock): boolean =>
      this.#doubtMs(lock) < confirmMsMax && clock.monoMs() - startMs < Math.max(ageMsMin, lock.delayMs);
    try {
      for (let checked = first; ; checked = clock.sleep(checkEveryMs).then(again)) {
        const verdict = await Promise.race([checked, doubted]);
        if (verdict.kind === 'fresh' || verdict === refusal || stop === undefined) return verdict;
        const locks = scopes.flatMap((scope) => this.#holders.in(scope, demand.reader));
        if (locks.length === 0 || !locks.every(isSure)) return verdict;
      }
    } finally {
      stop?.();
    }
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
    return this.#holders.failedAgoMs() < ageMsMin || this.#port.freshness(scope).lastContactMs > ageMsMin;
  }

  /** For how long the lock has been in doubt. */
  #doubtMs(lock: OwnLock): number {
    const { key, delayMs } = lock;
    const confirmedMs = (extent: Extent): number =>
      this.#confirmedMs.get(subjectOf(lock, extent)) ?? -Infinity;
    const confirmedAgoMs = this.#port.clock.monoMs() - Math.max(confirmedMs('key'), confirmedMs('zone'));
    const ageMs = this.#port.freshness({ kind: 'key', key }).lastContactMs;
    const failedAgoMs = this.#holders.failedAgoMs(lock);
    const cannotSend = failedAgoMs < Math.min(confirmedAgoMs, lockDelayMsMax);
    const byAgeMs = Math.min(ageMs, confirmedAgoMs) - Math.max(ageMsMin, delayMs);
    return cannotSend ? Math.max(failedAgoMs, byAgeMs) : byAgeMs;
  }

  /** A question fails at once while the owner counts as failed. That owner gets its full time too, since it may have only stalled. */
  async #insist(lock: OwnLock, extent: Extent): Verdict {
    for (;;) {
      const refusal = await (this.#questions.get(subjectOf(lock, extent)) ?? this.#ask(lock, extent));
      const doubtMs = this.#doubtMs(lock);
      if (refusal === undefined || doubtMs <= 0) return undefined;
      if (doubtMs >= confirmMsMax) return refusal;
      await this.#port.clock.sleep(checkEveryMs);
    }
  }

  #ask(lock: OwnLock, extent: Extent): Verdict {
    const { key, zone } = lock;
    const subject = subjectOf(lock, extent);
    const scope: ReadScope = { kind: 'key', key, ...(extent === 'key' && { isOfClient: true }) };
    const askedMs = this.#port.clock.monoMs();
    const asked = this.#port.confirm(scope).finally(() => this.#questions.delete(subject));
    // A gateway that has just started has not seen the owner silent yet.
    const isNew = this.#port.freshness(scope).lastContactMs >= neverProvedMs;
    const verdict = (isNew ? asked : this.#inTime(asked)).then((said) => {
      if (said?.kind === 'confirmed') return this.#noteConfirmed(subject, askedMs);
      const text = said
        ? notOwnedText({ ...said, kind: 'not-owned' })
        : `No cluster leader: the owner of zone ${JSON.stringify(zone)} does not confirm a lock that this client may hold`;
      return { kind: 'not-fresh', text } as const;
    });
    this.#questions.set(subject, verdict);
    return verdict;
  }

  /** Counts the owner's time in steps, so that a stall of this gateway does not use it up while the reply waits here. */
  async #inTime(asked: Promise<Confirmation>): Promise<Confirmation | undefined> {
    for (let ms = 0; ms < confirmMsMax; ms += checkEveryMs) {
      const said = await inTime(this.#port.clock, checkEveryMs, asked);
      if (said !== undefined) return said;
    }
    return undefined;
  }

  #noteConfirmed(subject: string, askedMs: number): undefined {
    this.#confirmedMs.delete(subject);
    this.#confirmedMs.set(subject, askedMs);
    for (const [each, atMs] of this.#confirmedMs) {
      if (askedMs - atMs < lockDelayMsMax) return;
      this.#confirmedMs.delete(each);
    }
  }
}

function mayShowLock(scopes: readonly ReadScope[], { consistency, isOfNames }: Demand): boolean {
  return consistency !== 'stale' && !isOfNames && scopes.some(({ kind }) => kind !== 'catalog');
}
