import type { Instant } from '../../kernel/instant.ts';
import { prefixEnd } from '../../kernel/utf8-order.ts';
import { Kind } from '../../state/kinds.ts';
import { lockOfIntent } from '../../state/sessions/intents.ts';
import { destroySession } from '../../state/sessions/sessions.ts';
import type { ReadView, Row } from '../../state/store.ts';
import { topic } from '../../state/topics.ts';
import type { WriteScope } from '../../state/write-scope.ts';
import type { Groups } from '../groups/groups.ts';
import type { Replica } from '../replica/replica.ts';

const sessionsAtOnce = 128;
const [sessionTopic, recordTopic] = [topic.session(''), topic.lostLocksOf('')];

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
  /** The sessions that have records, and whether one of those counts. */
  readonly #sessions = new Map<string, boolean>();
  /** Those for which this gateway, or a group that it leads, may have something to write. */
  readonly #due = new Set<string>();

  constructor(replica: Replica, groups: Pick<Groups, 'leaderships'>) {
    this.#replica = replica;
    this.#groups = groups;
    for (const id of new Set([...replica.view.live(Kind.lostLock)].map((row) => lockOfIntent(row).session)))
      this.#read(id);
  }

  /** When `tick` has something to do next, on the monotonic clock. */
  get nextMs(): number {
    return this.#due.size > 0 ? 0 : Infinity;
  }

  /** Whether a session has lost a lock. Unlike the store, this shows a commit that is still being flushed. */
  has(session: string): boolean {
    return this.#sessions.get(session) === true;
  }

  groupsChanged(): void {
    for (const id of this.#sessions.keys()) this.#due.add(id);
  }

  /** To be called with all topics that change. */
  touch(touched: ReadonlySet<string>): void {
    if (touched.has(topic.zones)) for (const id of this.#sessions.keys()) this.#read(id);
    if (!touched.has(topic.lostLocks) && (this.#sessions.size === 0 || !touched.has(topic.sessions))) return;
    for (const name of touched) {
      if (name.startsWith(recordTopic)) this.#read(name.slice(recordTopic.length));
      const id = name.slice(sessionTopic.length);
      if (name.startsWith(sessionTopic) && this.#sessions.has(id)) this.#due.add(id);
    }
  }

  /** Writes to the log, so it must not be called before the startup check is over. An incomplete replica may lack a takeover. */
  tick(now: Instant): void {
    const ids = this.#due.values().take(sessionsAtOnce).toArray();
    if (ids.length === 0) return;
    for (const id of ids) this.#due.delete(id);
    this.#replica.write(now, (scope) => this.#settle(scope, ids));
    for (const leadership of this.#groups.leaderships()) {
      leadership.decide((scope) => {
        this.#settle(scope, ids);
        return { kind: 'session' };
      });
    }
  }

  #read(id: string): void {
    if (recordsOf(this.#replica.view, id).length === 0) this.#sessions.delete(id);
    else this.#sessions.set(id, hasLostLock(this.#replica, id));
    this.#due.add(id);
  }

  #settle(scope: WriteScope, ids: readonly string[]): void {
    for (const id of ids) {
      const session = scope.view.get(Kind.session, id);
      if (scope.isFull) this.#due.add(id);
      else if (session?.value === null) deleteRecords(scope, id);
      else if (session !== undefined && scope.isOwn(session) && this.has(id)) destroySession(scope, id);
    }
  }
}

/** Whether a session has a record that counts. */
export function hasLostLock(replica: Replica, session: string): boolean {
  return recordsOf(replica.view, session).some((row) => !replica.isBeyondFence(row, lockOfIntent(row).key));
}

/** Each deletion touches a topic that leads to the next call. */
function deleteRecords(scope: WriteScope, session: string): void {
  for (const row of recordsOf(scope.view, session))
    if (!scope.isFull && (scope.isOwn(row) || scope.mayWrite(Kind.kv, lockOfIntent(row).key)))
      scope.deleteStored(row);
}

function recordsOf(view: ReadView, session: string): readonly Row[] {
  return [...view.live(Kind.lostLock, session, prefixEnd(session))];
}
