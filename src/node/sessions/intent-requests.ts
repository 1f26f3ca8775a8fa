import type { Instant } from '../../kernel/instant.ts';
import type { Command, CommandOutcome } from '../../state/command.ts';
import { getKv } from '../../state/kv/kv.ts';
import { refused } from '../../state/refusal.ts';
import { canonicalSessionId } from '../../state/sessions/id.ts';
import type { Lock } from '../../state/sessions/intents.ts';
import type { Groups } from '../groups/groups.ts';
import type { Replica } from '../replica/replica.ts';
import { locksOf, renewerOf } from './lock-intents.ts';

export interface IntentRequestsOptions {
  readonly replica: Replica;
  readonly groups: Pick<Groups, 'hasMajority'>;
  readonly owner: Groups['owner'];
  readonly ownerWaitMs: number;
  /** Takes a command as if from a client. Its outcome must be given to `answered`. */
  readonly command: (token: number, command: Command, now: Instant) => void;
}

type Told = (refusal: CommandOutcome | undefined, now: Instant) => void;

/** A lock, with the gateway or group that renews its session as far as this gateway knows. */
export interface NeededIntent extends Lock {
  readonly renewerId: string;
}

/**
 * Has the owner of a session store an intent, before the owner of a lock grants it:
 *
 *     client -> A      acquire k with session s
 *     A -> B           lock-intent (s, k); B stores it, or a majority does if B is a group
 *     A                grants the lock
 *
 * A decides by its own replica alone, since the gateway that the client asked may know another owner of the session. If B has
 * handed the session over, it names the next owner, and the request follows the session.
 */
export class IntentRequests {
  readonly #options: IntentRequestsOptions;
  /** By token. The tokens of clients are positive. */
  readonly #waiting = new Map<number, (outcome: CommandOutcome, now: Instant) => void>();
  #answered: ((now: Instant) => void)[] = [];
  #lastToken = 0;

  constructor(options: IntentRequestsOptions) {
    this.#options = options;
  }

  /**
   * The intents that must still be stored before `ownerId` decides a command. The result holds only for the present state, so
   * the caller asks again when it decides. `intentsAt`: see `Forward`. `told`: the intents that are stored.
   */
  needed(
    command: Command,
    ownerId: string,
    intentsAt: readonly string[],
    told: readonly Lock[] = none,
  ): readonly NeededIntent[] {
    const { groups, view } = this.#options.replica;
    return this.#ofOthers(command, ownerId).filter(({ session, key, renewerId }) => {
      if (!groups.has(renewerId) && intentsAt.includes(renewerId)) return false;
      // An attempt on a held lock fails. So a standby that polls needs no intent, which would keep its session from moving.
      if (command.kind === 'kv-put' && getKv(view, key)?.ix && this.#isUp(renewerId)) return false;
      return !told.some((each) => each.session === session && each.key === key);
    });
  }

  /** Calls `done` once all these intents of a command are stored, or with the refusal for the client. */
  tell(
    command: Command,
    intents: readonly NeededIntent[],
    now: Instant,
    done: Told,
    dueMs = now.monoMs + this.#options.ownerWaitMs,
  ): void {
    const [intent, ...others] = intents;
    if (intent === undefined) return done(undefined, now);
    const { session, key, renewerId } = intent;
    if (!this.#isUp(renewerId)) return done(invalidSession(command, intent), now);
    this.#waiting.set(--this.#lastToken, ({ kind }, at) => {
      if (!this.#isUp(renewerId)) return done(invalidSession(command, intent), at);
      if (kind === 'session' && at.monoMs <= dueMs) return this.tell(command, others, at, done, dueMs);
      const what = this.#options.replica.groups.has(renewerId) ? 'group' : 'gateway';
      return done(
        refused(`No cluster leader: the ${what} of session ${session} did not respond in time`),
        at,
      );
    });
    return this.#options.command(this.#lastToken, { kind: 'lock-intent', session, key }, now);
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

  #ofOthers(command: Command, ownerId: string): readonly NeededIntent[] {
    return locksOf(command).flatMap((lock) => {
      const renewerId = renewerOf(this.#options.replica, lock);
      return renewerId === undefined || renewerId === ownerId ? [] : { ...lock, renewerId };
    });
  }

  #isUp(id: string): boolean {
    const { replica, groups, owner } = this.#options;
    return replica.groups.has(id) ? groups.hasMajority(id) : owner(id)?.reachable === true;
  }
}

/** The session of a failed gateway or group may take no new lock. This error text makes clients create another session. */
function invalidSession(command: Command, { session, key }: Lock): CommandOutcome {
  const what = `invalid session ${JSON.stringify(session)}`;
  if (command.kind !== 'txn') return refused(what);
  const opIndex = command.ops.findIndex(
    (op) =>
      op.kind === 'kv' && op.verb === 'lock' && op.key === key && canonicalSessionId(op.session) === session,
  );
  return { kind: 'txn', results: [], errors: [{ opIndex, what }] };
}

const none: readonly Lock[] = [];
