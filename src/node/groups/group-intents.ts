import type { Instant } from '../../kernel/instant.ts';
import type { Command, CommandOutcome } from '../../state/command.ts';
import { refused, type Refusal } from '../../state/refusal.ts';
import type { Lock } from '../../state/sessions/intents.ts';
import type { Groups } from './groups.ts';
import { locksOf, renewerOf } from '../sessions/lock-intents.ts';
import type { Replica } from '../replica/replica.ts';

export interface GroupIntentsOptions {
  readonly replica: Replica;
  readonly groups: Pick<Groups, 'hasMajority'>;
  readonly holdMs: number;
  /** Takes a command as if from a client. Its outcome must be given to `answered`. */
  readonly command: (token: number, command: Command, now: Instant) => void;
}

type Told = (refusal: Refusal | undefined, now: Instant) => void;

/** A lock for a session of a group. */
interface GroupLock extends Lock {
  readonly groupId: string;
}

/**
 * As `LockIntents`, for sessions of groups. Any server may come to renew them, so the intent is a write of the group, and the
 * owner of the lock asks for it:
 *
 *     client -> A      acquire k with session s
 *     A -> group       lock-intent (s, k); a majority stores it
 *     A                grants the lock
 */
export class GroupIntents {
  readonly #options: GroupIntentsOptions;
  /** By token. The tokens of clients are positive. */
  readonly #waiting = new Map<number, (outcome: CommandOutcome, now: Instant) => void>();
  #answered: ((now: Instant) => void)[] = [];
  #lastToken = 0;

  constructor(options: GroupIntentsOptions) {
    this.#options = options;
  }

  /** The locks of a command whose groups must be told before `ownerId` grants them. */
  needed(command: Command, ownerId: string): readonly GroupLock[] {
    const { replica } = this.#options;
    if (replica.groups.size === 0) return none;
    return locksOf(command).flatMap((lock) => {
      const groupId = renewerOf(replica, lock) ?? '';
      return groupId !== ownerId && replica.groups.has(groupId) ? { ...lock, groupId } : [];
    });
  }

  /** Calls `done` once all intents are stored, or with the refusal for the client. */
  tell(
    locks: readonly GroupLock[],
    now: Instant,
    done: Told,
    dueMs = now.monoMs + this.#options.holdMs,
  ): void {
    const { groups, command } = this.#options;
    const [lock, ...others] = locks;
    if (lock === undefined) return done(undefined, now);
    const { session, key, groupId } = lock;
    // The session of a failed group may take no new lock. This error text makes clients create another session.
    const invalid = refused(`invalid session ${JSON.stringify(session)}`);
    if (!groups.hasMajority(groupId)) return done(invalid, now);
    this.#waiting.set(--this.#lastToken, ({ kind }, at) => {
      if (!groups.hasMajority(groupId)) return done(invalid, at);
      if (kind === 'session' && at.monoMs <= dueMs) return this.tell(others, at, done, dueMs);
      return done(refused(`No cluster leader: the group of session ${session} did not respond in time`), at);
    });
    return command(this.#lastToken, { kind: 'lock-intent', session, key }, now);
  }

  /** Returns false if the token is a client's. */
  answered(token: number, outcome: CommandOutcome): boolean {
    const next = this.#waiting.get(token);
    if (next !== undefined) this.#answered.push((now) => next(outcome, now));
    return this.#waiting.delete(token);
  }

  /** To be called after each batch. */
  check(now: Instant): void {
    while (this.#answered.length > 0) for (const next of this.#answered.splice(0)) next(now);
  }
}

const none: readonly GroupLock[] = [];
