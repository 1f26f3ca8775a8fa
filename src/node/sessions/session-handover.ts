import type { Instant } from '../../kernel/instant.ts';
import { Kind } from '../../state/kinds.ts';
import { sessionValue } from '../../state/sessions/health.ts';
import { hasIntents } from '../../state/sessions/intents.ts';
import { getSession } from '../../state/sessions/sessions.ts';
import { topic } from '../../state/topics.ts';
import { encodeValue } from '../../state/values.ts';
import type { Groups } from '../groups/groups.ts';
import type { Replica } from '../replica/replica.ts';

const sessionsAtOnce = 128;
const retryMs = 1000;
const sessionTopic = topic.session('');

/**
 * Hands this gateway's sessions to the group of its region: those from before the group, those that a migration has moved from
 * Consul, and those that were created while the group had no majority. Otherwise their locks would end with this gateway.
 *
 * The gateway names the group in the session, which is its last write of that session. So a session has one owner at any time
 * (rule T1). The leader starts the full TTL when it receives that write.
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
    return replica.write(now, (scope) => {
      for (const id of this.#open) {
        const row = getSession(scope.view, id);
        // A session with an open intent stays. The group would renew it without asking the owner of a lock that only this gateway
        // knows of.
        const isOwn = row !== undefined && scope.isOwn(row);
        if (isOwn && hasIntents(scope.view, id)) continue;
        this.#open.delete(id);
        if (!isOwn) continue;
        const session = sessionValue(row);
        // A twin ends with Consul's session. It is considered again once it has become a session of the gateways.
        if (session.paired === true || session.ttlStoppedBy !== undefined) continue;
        scope.put(Kind.session, id, encodeValue({ ...session, groupId }), row.ix);
        if (--left === 0) break;
      }
      if (this.#open.size > 0) this.#nextMs = now.monoMs + (left === 0 ? 0 : retryMs);
    });
  }

  #note(id: string, { monoMs }: Instant): void {
    const row = getSession(this.#replica.view, id);
    if (row === undefined || !this.#replica.isOwnRow(row)) return;
    this.#open.add(id);
    this.#nextMs = monoMs;
  }
}
