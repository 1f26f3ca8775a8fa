import { packRenewal, unpackRenewal } from './peer-services.ts';
import { notOwnedText } from '../wire/refusal-reply.ts';
import { renewalMsMax } from '../../src/node/lost-sessions.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { SessionTimers } from '../../src/state/sessions/timers.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { ReadView } from '../../src/state/store.ts';
import { zoneOfKey } from '../../src/state/zones/zones.ts';
import type { RunningFleet } from './gossip-fleet.ts';

/** How long the gateway that created a session has to answer that it renewed it. */
const waitMsMax = renewalMsMax + 1000;

/**
 * Renews sessions. A session's time runs at the gateway that created it, and clients may renew it at any gateway. It is
 * renewed only if the owners of all locks that it holds confirm that they can be reached: an owner that cannot be gives
 * the lock to somebody else after a while (`LostSessions`).
 */
export class SessionRenewals {
  readonly #fleet: RunningFleet;
  readonly #view: ReadView;
  readonly #timers: SessionTimers;

  constructor(fleet: RunningFleet, view: ReadView, timers: SessionTimers) {
    this.#fleet = fleet;
    this.#view = view;
    this.#timers = timers;
  }

  /** Renews a session for a client of this gateway. Answers false when there is none. Throws when it cannot be renewed now. */
  renew(id: string): boolean | Promise<boolean> {
    const row = getSession(this.#view, id);
    const creator = row === undefined ? undefined : this.#fleet.port.writer(row.origin);
    if (creator === undefined || creator.nodeId === this.#fleet.machine.nodeId) return this.renewOwn(id);
    return this.#renewAt(creator.nodeId, id);
  }

  /** As `renew`, for a session that this gateway created. */
  renewOwn(id: string): boolean | Promise<boolean> {
    const keys = this.#locksOfOthers(id);
    return keys.length === 0 ? this.#timers.renew(id, performance.now()) : this.#renewConfirmed(id, keys);
  }

  async #renewAt(nodeId: string, id: string): Promise<boolean> {
    // The client may have taken a lock here of which the other gateway has not heard yet.
    await this.#confirm(this.#locksOfOthers(id));
    const result = await this.#fleet.port.call(nodeId, 'session', packRenewal(id), waitMsMax);
    if (!result.ok)
      throw new Error(`the gateway that created the session could not renew it: ${result.error}`);
    return unpackRenewal(result.body);
  }

  async #renewConfirmed(id: string, keys: readonly string[]): Promise<boolean> {
    await this.#confirm(keys);
    return this.#timers.renew(id, performance.now());
  }

  /** One key for each zone of another gateway in which the session holds locks. */
  #locksOfOthers(id: string): readonly string[] {
    const { replica, nodeId } = this.#fleet.machine;
    const keys = new Map<string, string>();
    for (const { key, value } of this.#view.byIndex(Kind.kv, id)) {
      const zone = value === null ? undefined : zoneOfKey(replica.zones, key);
      if (zone !== undefined && zone.ownerId !== nodeId) keys.set(zone.prefix, key);
    }
    return [...keys.values()];
  }

  async #confirm(keys: readonly string[]): Promise<void> {
    const startMs = performance.now();
    const { port } = this.#fleet;
    const confirmations = await Promise.all(keys.map((key) => port.confirm({ kind: 'key', key })));
    for (const each of confirmations)
      if (each.kind === 'unconfirmed') throw new Error(notOwnedText({ ...each, kind: 'not-owned' }));
    if (performance.now() - startMs > renewalMsMax) {
      throw new Error('No cluster leader: the owner of a lock of this session answered too late');
    }
  }
}
