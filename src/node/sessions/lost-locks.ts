import type { Instant } from '../../kernel/instant.ts';
import { prefixEnd } from '../../kernel/utf8-order.ts';
import { Kind } from '../../state/kinds.ts';
import { lockOfIntent } from '../../state/sessions/intents.ts';
import { destroySession } from '../../state/sessions/sessions.ts';
import { topic } from '../../state/topics.ts';
import type { WriteScope } from '../../state/write-scope.ts';
import type { Groups } from '../groups/groups.ts';
import type { Replica } from '../replica/replica.ts';

const writesAtOnce = 128;
const sessionTopic = topic.session('');

/**
 * Ends the sessions that have lost a lock (rule T5). As in Consul, nobody may renew a session while a rival holds its lock:
 *
 *     B      renews the session s, which holds the lock k in a zone of A. Then B fails.
 *     A      logs that s has lost k, and frees k (`LostSessions`). A rival takes it.
 *     B      returns, and gives s its full TTL again. It asks A at each renewal, and so gets A's record.
 *     B      refuses the renewal, and destroys s.
 *     A      deletes the record, or the zone's next owner does.
 *
 * A does not destroy the session itself, since it may have lost the zone in a takeover that it has not heard of. Its release is
 * then a conflict, and its record does not count.
 */
export class LostLocks {
  readonly #replica: Replica;
  readonly #groups: Pick<Groups, 'leaderships'>;
  /** The sessions that have a record, and whether one of their records counts. */
  #sessions = new Map<string, boolean>();
  /** When `tick` has something to do next, on the monotonic clock. */
  nextMs = Infinity;

  constructor(replica: Replica, groups: Pick<Groups, 'leaderships'>, now: Instant) {
    this.#replica = replica;
    this.#groups = groups;
    this.#read(now);
  }

  /** Whether a session has lost a lock. Unlike the store, this shows a commit that is still being flushed. */
  has(session: string): boolean {
    return this.#sessions.get(session) === true;
  }

  groupsChanged({ monoMs }: Instant): void {
    if (this.#sessions.size > 0) this.nextMs = monoMs;
  }

  /** To be called with all topics that change. */
  touch(touched: ReadonlySet<string>, now: Instant): void {
    if (touched.has(topic.lostLocks) || touched.has(topic.zones)) this.#read(now);
    if (this.#sessions.size === 0 || !touched.has(topic.sessions)) return;
    for (const name of touched)
      if (name.startsWith(sessionTopic) && this.#sessions.has(name.slice(sessionTopic.length)))
        this.nextMs = now.monoMs;
  }

  /** Writes to the log, so it must not be called before the startup check is over. An incomplete replica may lack a takeover. */
  tick(now: Instant): void {
    if (now.monoMs < this.nextMs) return;
    this.nextMs = Infinity;
    this.#replica.write(now, (scope) => this.#settle(scope));
    for (const leadership of this.#groups.leaderships()) {
      leadership.decide((scope) => {
        this.#settle(scope);
        return { kind: 'session' };
      });
    }
  }

  #read(now: Instant): void {
    const ids = [...this.#replica.view.live(Kind.lostLock)].map((row) => lockOfIntent(row).session);
    this.#sessions = new Map(ids.map((id) => [id, hasLostLock(this.#replica, id)]));
    this.groupsChanged(now);
  }

  /** Each write touches a topic that leads to the next call. */
  #settle(scope: WriteScope): void {
    let left = writesAtOnce;
    for (const row of [...scope.view.live(Kind.lostLock)]) {
      const { session: id, key: prefix } = lockOfIntent(row);
      const session = scope.view.get(Kind.session, id);
      if (session?.value === null && (scope.isOwn(row) || scope.mayWrite(Kind.kv, prefix)))
        scope.deleteStored(row);
      else if (session?.value && scope.isOwn(session) && this.has(session.key))
        destroySession(scope, session.key);
      else continue;
      if (--left === 0 || scope.isFull) return;
    }
  }
}

/** Whether a session has a record that counts. */
export function hasLostLock(replica: Replica, session: string): boolean {
  const rows = [...replica.view.live(Kind.lostLock, session, prefixEnd(session))];
  return rows.some((row) => !replica.isBeyondFence(row, lockOfIntent(row).key));
}
