import type { Instant } from '../../kernel/instant.ts';
import { Kind } from '../../state/kinds.ts';
import { lockOfIntent } from '../../state/sessions/intents.ts';
import { getSession } from '../../state/sessions/sessions.ts';
import { topic } from '../../state/topics.ts';
import type { WriteScope } from '../../state/write-scope.ts';
import type { Replica } from '../replica/replica.ts';
import { intentMs, sweepEveryMs, type LockIntentsOptions } from './lock-intents.ts';

type Options = Pick<LockIntentsOptions, 'ownerWaitMs' | 'provedMs'>;

/** Removes the replicated intents of one writer's sessions. Each gets its whole time from when it is first seen here (rule T3). */
export class GroupIntents {
  readonly #options: Options;
  /** When the present version of each intent was first seen. */
  #seen = new Map<string, { readonly stamp: number; readonly seenMs: number }>();

  constructor(options: Options) {
    this.#options = options;
  }

  /** Deletes the intents whose outcome this replica has. Returns the milliseconds until the next look. */
  sweep(scope: WriteScope, now: Instant): number {
    const { provedMs, ownerWaitMs } = this.#options;
    const before = this.#seen;
    this.#seen = new Map();
    for (const row of [...scope.view.live(Kind.groupLockIntent)]) {
      // A gateway writes intents together with a session that it hands over.
      if (!scope.isOwn(getSession(scope.view, lockOfIntent(row).session) ?? row)) continue;
      const known = before.get(row.key);
      const seen = known?.stamp === row.stamp ? known : { stamp: row.stamp, seenMs: scope.monoMs };
      if (provedMs(lockOfIntent(row).key, now) > seen.seenMs + intentMs(ownerWaitMs)) scope.deleteStored(row);
      else this.#seen.set(row.key, seen);
    }
    return this.#seen.size === 0 ? Infinity : sweepEveryMs;
  }
}

/** The heir of a dissolved group removes that group's intents, as its leader would have. A session with an intent cannot move. */
export class InheritedIntents {
  readonly #replica: Replica;
  readonly #intents: GroupIntents;
  /** When `tick` has something to do next, on the monotonic clock. */
  nextMs = Infinity;

  constructor(replica: Replica, options: Options) {
    this.#replica = replica;
    this.#intents = new GroupIntents(options);
  }

  groupsChanged({ monoMs }: Instant): void {
    const { groups, nodeId } = this.#replica;
    if ([...groups.values()].some(({ heirId }) => heirId === nodeId))
      this.nextMs = Math.min(this.nextMs, monoMs + sweepEveryMs);
  }

  /** To be called with all topics that change. The group's last entries may arrive after its end. */
  touch(touched: ReadonlySet<string>, now: Instant): void {
    if (touched.has(topic.groupLocks)) this.groupsChanged(now);
  }

  /** Writes to the log, so it must not be called before the startup check is over. */
  tick(now: Instant): void {
    if (now.monoMs < this.nextMs) return;
    this.#replica.write(now, (scope) => {
      this.nextMs = now.monoMs + this.#intents.sweep(scope, now);
    });
  }
}
