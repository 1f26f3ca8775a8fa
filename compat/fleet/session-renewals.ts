import { possibleLocks } from '../../src/node/lock-intents.ts';
import { renewalMsMax } from '../../src/node/lost-sessions.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { SessionTimers } from '../../src/state/sessions/timers.ts';
import type { ReadView } from '../../src/state/store.ts';
import { zoneOfKey } from '../../src/state/zones/zones.ts';
import type { Unavailable } from '../routes/session/renewals.ts';
import { notOwnedText } from '../wire/refusal-reply.ts';
import type { RunningFleet } from './gossip-fleet.ts';
import { packRenewal, unpackRenewal } from './peer-services.ts';

/** How long the gateway that created a session has to answer that it renewed it. */
const waitMsMax = renewalMsMax + 1000;

/**
 * Renews sessions. A session's time runs at the gateway that created it, and clients may renew it at any gateway. It is
 * renewed only if the owners of all locks that it may hold confirm that they can be reached: an owner that cannot be gives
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

  /**
   * Undefined if what this replica says of the session can be trusted. A session that is missing may be on its way, and a
   * restored backup may have one that has ended.
   */
  find(id: string): Promise<Unavailable | undefined> | undefined {
    const { machine, loop } = this.#fleet;
    if (!machine.isStarting && this.#view.get(Kind.session, id) !== undefined) return undefined;
    return new Promise((resolve) =>
      loop.ask({ kind: 'confirm', scope: { kind: 'session', id } }, (answer) => {
        if (answer.kind !== 'confirmed') return;
        const { confirmation } = answer;
        resolve(confirmation.kind === 'confirmed' ? undefined : noLeader(confirmation.reason));
      }),
    );
  }

  propose(command: Command): Promise<CommandOutcome> {
    return new Promise((resolve) => this.#fleet.loop.propose(command, resolve));
  }

  /** Renews a session for a client of this gateway. Returns false when it has expired. */
  renew(id: string): boolean | Promise<boolean | Unavailable> {
    const row = getSession(this.#view, id);
    const creator = row === undefined ? undefined : this.#fleet.port.writer(row.origin);
    if (creator === undefined || creator.nodeId === this.#fleet.machine.nodeId) return this.#renewOwn(id);
    return this.#renewAt(creator.nodeId, id);
  }

  /** Renews a session that this gateway created, for another gateway. @throws when it cannot be renewed now */
  async renewForPeer(id: string): Promise<boolean> {
    const renewed = (await this.find(id)) ?? (await this.#renewOwn(id));
    if (typeof renewed !== 'boolean') throw new Error(renewed.problem);
    return renewed;
  }

  #renewOwn(id: string): boolean | Promise<boolean | Unavailable> {
    const keys = this.#locksOfOthers(id);
    const renew = (): boolean => this.#timers.renew(id, performance.now());
    return keys.length === 0 ? renew() : this.#confirm(keys).then((problem) => problem ?? renew());
  }

  async #renewAt(nodeId: string, id: string): Promise<boolean | Unavailable> {
    // A gateway of an earlier release keeps no intents, and may not have heard of a lock that was taken here.
    const problem = await this.#confirm(this.#locksOfOthers(id));
    if (problem !== undefined) return problem;
    const result = await this.#fleet.port.call(nodeId, 'session', packRenewal(id), waitMsMax);
    if (result.ok) return unpackRenewal(result.body);
    return { problem: `the gateway that created the session could not renew it: ${result.error}` };
  }

  /** One key for each zone of another gateway in which the session may hold locks. */
  #locksOfOthers(id: string): readonly string[] {
    const { replica, nodeId } = this.#fleet.machine;
    const keys = new Map<string, string>();
    for (const key of possibleLocks(this.#view, id)) {
      const zone = zoneOfKey(replica.zones, key);
      if (zone !== undefined && zone.ownerId !== nodeId) keys.set(zone.prefix, key);
    }
    return [...keys.values()];
  }

  async #confirm(keys: readonly string[]): Promise<Unavailable | undefined> {
    const startMs = performance.now();
    const { port } = this.#fleet;
    const confirmations = await Promise.all(keys.map((key) => port.confirm({ kind: 'key', key })));
    const refusal = confirmations.find((each) => each.kind === 'unconfirmed');
    if (refusal !== undefined) return { problem: notOwnedText({ ...refusal, kind: 'not-owned' }) };
    const isLate = performance.now() - startMs > renewalMsMax;
    return isLate ? noLeader('the owner of a lock of this session answered too late') : undefined;
  }
}

/** Clients retry after this text. */
function noLeader(reason: string): Unavailable {
  return { problem: `No cluster leader: ${reason}` };
}
