import type { Instant } from '../../kernel/instant.ts';
import { attachedHealth, homeRegion } from '../../state/catalog/attached-nodes.ts';
import { getNode } from '../../state/catalog/catalog.ts';
import { serfHealth } from '../../state/catalog/find-check.ts';
import { isGatewayVersion } from '../../state/catalog/own-node-version.ts';
import { Kind } from '../../state/kinds.ts';
import { sessionValue } from '../../state/sessions/health.ts';
import { hasIntents, possibleLocks } from '../../state/sessions/intents.ts';
import { getSession } from '../../state/sessions/sessions.ts';
import type { Row } from '../../state/store.ts';
import { topic } from '../../state/topics.ts';
import { encodeValue } from '../../state/values.ts';
import type { WriteScope } from '../../state/write-scope.ts';
import { zoneOfKey } from '../../state/zones/zones.ts';
import type { Member } from '../../swim/member.ts';
import type { Groups } from '../groups/groups.ts';
import type { Replica } from '../replica/replica.ts';
import type { Confirmation } from '../requests/confirmation.ts';
import { hasLostLock } from './lost-locks.ts';
import { nameNextOwner } from './next-owner.ts';

export interface SessionMovesOptions {
  readonly replica: Replica;
  readonly groups: Pick<Groups, 'leadership' | 'leaderships' | 'regionOf' | 'owner'>;
  readonly members: () => readonly Member[];
  /** A consistent read of all keys. */
  readonly readAll: (now: Instant, done: (result: Confirmation) => void) => void;
}

/** The gateway of a host that is alive and at home. */
interface Home {
  readonly gatewayId: string;
  readonly region: string;
}

const sessionsAtOnce = 128;
const roundEveryMs = 2000;
const [sessionTopic, nodeTopic] = [topic.session(''), topic.nodeLevel('')];

/**
 * Moves the sessions of this gateway, and of the groups that it leads, to the home region of their hosts. There they are renewed
 * while other regions are cut off.
 *
 * The owner names the next one in its last write of the session, so a session has one owner at any time (rule T1). The next owner
 * starts the full TTL when it receives that write. Three rules keep T2:
 *
 * M1. The next owner itself owns every lock that the session holds, and the session has no intent. Otherwise it could renew the
 *     session without asking the owner of a lock whose log it lacks.
 * M2. The owner first reads all keys consistently, because a lock of a twin, or of an earlier leader, may not have reached it.
 * M3. The conditions are checked again in the write.
 *
 * A gateway that was given a session writes it once more, as its own.
 */
export class SessionMoves {
  readonly #options: SessionMovesOptions;
  /** The ids of own sessions by their host, in lower case. Empty in a fleet of one region. */
  readonly #byHost = new Map<string, Set<string>>();
  readonly #hostOf = new Map<string, string>();
  /** Own sessions that may be away from home. Each round looks at all of them, since locks and intents end unannounced. */
  readonly #open = new Set<string>();
  /** What is left of the present round. */
  #round: string[] = [];
  /** Whether `#byHost` must be built again. */
  #isOutdated = true;
  #hasRegions = false;
  #nextMs = 0;
  #isReading = false;
  /** Sessions for which the consistent read has succeeded. */
  #confirmed: readonly Row[] = [];

  constructor(options: SessionMovesOptions) {
    this.#options = options;
  }

  get nextMs(): number {
    if (this.#isReading) return Infinity;
    return this.#confirmed.length + this.#round.length > 0 ? 0 : this.#nextMs;
  }

  /** To be called with all topics that change. */
  touch(touched: ReadonlySet<string>, now: Instant): void {
    if (!this.#hasRegions || !(touched.has(topic.sessions) || touched.has(topic.checks))) return;
    for (const name of touched) {
      if (name.startsWith(sessionTopic)) {
        const id = name.slice(sessionTopic.length);
        this.#follow(id, getSession(this.#options.replica.view, id));
      } else if (name.startsWith(nodeTopic))
        for (const id of this.#byHost.get(name.slice(nodeTopic.length)) ?? []) this.#open.add(id);
    }
    if (this.#open.size > 0) this.#wake(now);
  }

  /** To be called when members or groups change. */
  fleetChanged(now: Instant): void {
    this.#isOutdated = true;
    this.#wake(now);
  }

  /** Writes to the log, so it must not be called before the startup check is over. */
  tick(now: Instant): void {
    if (now.monoMs < this.nextMs) return;
    this.#move(now);
    if (this.#round.length === 0 && now.monoMs >= this.#nextMs) this.#beginRound(now);
    const rows = this.#round.splice(0, sessionsAtOnce).flatMap((id) => this.#look(id, now) ?? []);
    if (rows.length === 0) return;
    this.#isReading = true;
    this.#options.readAll(now, ({ kind }) => {
      this.#isReading = false;
      if (kind === 'confirmed') this.#confirmed = rows;
      else this.#round = [];
    });
  }

  #wake({ monoMs }: Instant): void {
    if (this.#nextMs === Infinity) this.#nextMs = monoMs + roundEveryMs / 2;
  }

  #beginRound({ monoMs }: Instant): void {
    if (this.#isOutdated) this.#findOwnSessions();
    this.#round = [...this.#open];
    this.#nextMs = this.#open.size === 0 ? Infinity : monoMs + roundEveryMs;
  }

  #findOwnSessions(): void {
    const { replica, members } = this.#options;
    this.#isOutdated = false;
    this.#hasRegions = new Set(members().map(({ facts }) => facts.region)).size > 1;
    for (const each of [this.#byHost, this.#hostOf, this.#open]) each.clear();
    if (this.#hasRegions) for (const row of replica.view.live(Kind.session)) this.#follow(row.key, row);
  }

  #follow(id: string, row: Row | undefined): void {
    const { replica, groups } = this.#options;
    const before = this.#hostOf.get(id) ?? '';
    this.#hostOf.delete(id);
    this.#open.delete(id);
    const others = this.#byHost.get(before);
    if (others?.delete(id) === true && others.size === 0) this.#byHost.delete(before);
    const ownerId = row && replica.writerOf(row);
    if (row === undefined || (ownerId !== replica.nodeId && groups.leadership(ownerId ?? '') === undefined))
      return;
    const host = hostOf(row);
    this.#hostOf.set(id, host);
    this.#byHost.set(host, (this.#byHost.get(host) ?? new Set()).add(id));
    this.#open.add(id);
  }

  /** Returns the session if it may move now. */
  #look(id: string, now: Instant): Row | undefined {
    const { replica } = this.#options;
    const row = this.#open.has(id) ? getSession(replica.view, id) : undefined;
    if (row === undefined) return undefined;
    const { groupId, ...session } = sessionValue(row);
    if (groupId === replica.nodeId) {
      replica.write(now, (scope) => void scope.put(Kind.session, id, encodeValue(session), row.ix));
      return undefined;
    }
    const home = this.#otherHome(row);
    if (home === undefined) this.#open.delete(id);
    return home && this.#nextOwner(row, home) ? row : undefined;
  }

  #move(now: Instant): void {
    const { replica, groups } = this.#options;
    const rows = this.#confirmed;
    if (rows.length === 0) return;
    this.#confirmed = [];
    replica.write(now, (scope) => this.#write(scope, rows));
    for (const leadership of groups.leaderships()) {
      leadership.decide((scope) => {
        this.#write(scope, rows);
        return { kind: 'session' };
      });
    }
  }

  /** A session that was written since the read began may have been with another owner meanwhile. */
  #write(scope: WriteScope, rows: readonly Row[]): void {
    for (const { key, stamp } of rows) {
      const row = getSession(scope.view, key);
      if (row?.stamp !== stamp || !scope.isOwn(row)) continue;
      const home = this.#otherHome(row);
      const groupId = home && this.#nextOwner(row, home);
      if (groupId !== undefined) nameNextOwner(scope, row, groupId, this.#options.replica.zones);
    }
  }

  /** The home of a session's host, if the session is in another region. A twin, and a session without a running TTL, have none. */
  #otherHome(row: Row): Home | undefined {
    const { replica, groups } = this.#options;
    const { paired, ttlStoppedBy } = sessionValue(row);
    const home = paired === true || ttlStoppedBy !== undefined ? undefined : this.#homeOf(hostOf(row));
    return home?.region === groups.regionOf(replica.writerOf(row) ?? '') ? undefined : home;
  }

  /** Undefined for an external node, for a critical host, and for one that has taken refuge in another region. */
  #homeOf(node: string): Home | undefined {
    const { replica, groups } = this.#options;
    if (serfHealth(replica.view, node)?.status === 'critical') return undefined;
    const health = attachedHealth(replica.view, node);
    const row = health ?? getNode(replica.view, node);
    if (row === undefined || !isGatewayVersion(row)) return undefined;
    const gatewayId = (health === undefined ? row.ix : replica.writerOf(health)) ?? '';
    const region = groups.regionOf(gatewayId);
    const isAtHome = health === undefined || region === homeRegion(replica.view, node);
    return region !== undefined && isAtHome ? { gatewayId, region } : undefined;
  }

  /** The owner of the session's locks (M1). Without locks it is the region's group, or else the host's gateway. */
  #nextOwner({ key: id }: Row, { gatewayId, region }: Home): string | undefined {
    const { replica, groups } = this.#options;
    if (hasIntents(replica.view, id) || hasLostLock(replica, id)) return undefined;
    const owners = possibleLocks(replica.view, id).map((key) => zoneOfKey(replica.zones, key)?.ownerId ?? '');
    const group = [...replica.groups.values()].find((each) => each.region === region && !each.heirId);
    const [to = group?.id ?? gatewayId, ...others] = new Set(owners);
    const owner = groups.owner(to);
    const isUp = owner?.reachable === true && owner.ballot !== 0;
    return others.length === 0 && groups.regionOf(to) === region && isUp ? to : undefined;
  }
}

/** A session without checks that came from Consul can be on a gateway's node. Its host is then its node at Consul. */
function hostOf(row: Row): string {
  const { sourceNode, node } = sessionValue(row);
  return (sourceNode || node).toLowerCase();
}
