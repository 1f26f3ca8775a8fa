import type { Instant } from '../../kernel/instant.ts';
import { Kind } from '../../state/kinds.ts';
import { sessionValue } from '../../state/sessions/health.ts';
import { hasIntents, possibleLocks, putIntent } from '../../state/sessions/intents.ts';
import { getSession } from '../../state/sessions/sessions.ts';
import type { Row } from '../../state/store.ts';
import { topic } from '../../state/topics.ts';
import type { WriteScope } from '../../state/write-scope.ts';
import { zoneOfKey } from '../../state/zones/zones.ts';
import type { Groups } from '../groups/groups.ts';
import type { Replica } from '../replica/replica.ts';
import { hasLostLock } from './lost-locks.ts';
import { nameNextOwner } from './next-owner.ts';

const sessionsAtOnce = 128;
const retryMs = 1000;
const sessionTopic = topic.session('');

/**
 * Hands this gateway's sessions to the group of its region: those from before the group, those that a migration has moved from
 * Consul, and those that were created while the group had no majority. Otherwise their locks would end with this gateway.
 *
 * The gateway names the group in the session, which is its last write of that session. So a session has one owner at any time
 * (rule T1). The leader starts the full TTL when it receives that write.
 *
 * The same log entry has an intent for each lock at another owner. The group may lack that owner's log, and would otherwise renew
 * the session without asking it (rule T2).
 */
export class SessionHandover {
  readonly #replica: Replica;
  readonly #groups: Pick<Groups, 'forSessions' | 'leaderOf'>;
  /** Undefined while no group with a leader would take them. */
  #groupId: string | undefined;
  /** Ids of sessions that may be this gateway's. */
  readonly #open = new Set<string>();
  #nextMs = Infinity;

  constructor(replica: Replica, groups: Pick<Groups, 'forSessions' | 'leaderOf'>) {
    this.#replica = replica;
    this.#groups = groups;
  }

  get nextMs(): number {
    return this.#nextMs;
  }

  groupsChanged(now: Instant): void {
    const [before, id] = [this.#groupId, this.#groups.forSessions()];
    this.#groupId = id !== undefined && this.#groups.leaderOf(id) !== undefined ? id : undefined;
    if (this.#groupId === undefined || this.#groupId === before) return;
    for (const { key } of this.#replica.view.live(Kind.session)) this.#note(key, now);
  }

  /** To be called with all topics that change. */
  touch(touched: ReadonlySet<string>, now: Instant): void {
    if (this.#groupId === undefined || !touched.has(topic.sessions)) return;
    for (const name of touched)
      if (name.startsWith(sessionTopic)) this.#note(name.slice(sessionTopic.length), now);
  }

  tick(now: Instant): void {
    if (now.monoMs < this.#nextMs) return;
    const [replica, groupId] = [this.#replica, this.#groupId];
    this.#nextMs = Infinity;
    if (groupId === undefined) return this.#open.clear();
    let left = sessionsAtOnce;
    for (const id of this.#open) {
      const row = getSession(replica.view, id);
      // A session with an open intent stays. The group would renew it without asking the owner of a lock that only this gateway
      // knows of.
      const isOwn = row !== undefined && replica.isOwnRow(row);
      if (isOwn && (hasIntents(replica.view, id) || hasLostLock(replica, id))) continue;
      this.#open.delete(id);
      if (!isOwn) continue;
      const { paired, ttlStoppedBy } = sessionValue(row);
      // A twin ends with Consul's session. It is considered again once it has become a session of the gateways.
      if (paired === true || ttlStoppedBy !== undefined) continue;
      replica.write(now, (scope) => this.#handOver(scope, row, groupId));
      if (--left === 0) break;
    }
    if (this.#open.size > 0) this.#nextMs = now.monoMs + (left === 0 ? 0 : retryMs);
    return undefined;
  }

  #handOver(scope: WriteScope, row: Row, groupId: string): void {
    const session = sessionValue(row);
    for (const key of session.ttl === '' ? [] : possibleLocks(scope.view, row.key))
      if (zoneOfKey(this.#replica.zones, key)?.ownerId !== groupId)
        putIntent(scope, { session: row.key, key });
    nameNextOwner(scope, row, groupId, this.#replica.zones);
  }

  #note(id: string, { monoMs }: Instant): void {
    const row = getSession(this.#replica.view, id);
    if (row === undefined || !this.#replica.isOwnRow(row)) return;
    this.#open.add(id);
    this.#nextMs = monoMs;
  }
}
