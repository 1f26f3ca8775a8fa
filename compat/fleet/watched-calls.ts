import { setTimeout as delay } from 'node:timers/promises';
import type { CallResult } from '../../src/node/requests/calls.ts';
import type { CallService } from '../../src/node/requests/rpc-messages.ts';
import type { FleetPort, MemberView, Pool } from './fleet-port.ts';
import type { Clock } from '../../src/kernel/clock.ts';

// Membership needs most of a minute to find a dead gateway in another datacenter. So a gateway pings those that it calls, and
// avoids any that misses a ping until it responds again. Pings also carry the ids of requests whose clients have left.

export interface CallingFleet extends Pick<FleetPort, 'members' | 'self' | 'onMembersChanged'> {
  readonly clock: Clock;
  call(
    nodeId: string,
    service: CallService,
    body: Uint8Array,
    waitMs: number,
    pool?: Pool,
  ): Promise<CallResult>;
}

export const silentText = 'no answer in time';

const pingEveryMs = 250;
/** Beside three round trips. */
const pingMsMax = 500;
/** Pings go on for this long after the last call, so that the next write knows whether its gateway is there. */
const warmMs = 10_000;
/** A write, which cannot be repeated, is given up after this much silence. */
const writeSilenceMsMax = 3000;

interface Watched {
  member: MemberView;
  usedMs: number;
  /** When the last ping was answered; undefined before the first. */
  heardMs: number | undefined;
  isDown: boolean;
  readonly cancelled: string[];
  /** Called after each ping. */
  readonly listeners: Set<() => void>;
}

export interface WatchedCall {
  readonly service: CallService;
  readonly body: Uint8Array;
  readonly waitMs: number;
  readonly isRepeatable: boolean;
  /** The gateways that could serve instead. While none of them responds, the call keeps waiting. */
  readonly others: readonly MemberView[];
  /** Called when the call no longer takes one of the pool's slots. */
  readonly onEnd?: () => void;
}

const byFleet = { lan: new WeakMap<object, WatchedCalls>(), wan: new WeakMap<object, WatchedCalls>() };

/** All who call through one pool share what is known of its gateways. */
export function watchedCalls(fleet: CallingFleet, pool: Pool): WatchedCalls {
  const calls = byFleet[pool].get(fleet) ?? new WatchedCalls(fleet, pool);
  byFleet[pool].set(fleet, calls);
  return calls;
}

export class WatchedCalls {
  readonly #fleet: CallingFleet;
  readonly #pool: Pool;
  readonly #watched = new Map<string, Watched>();

  constructor(fleet: CallingFleet, pool: Pool) {
    this.#fleet = fleet;
    this.#pool = pool;
  }

  isDown({ facts }: MemberView): boolean {
    return this.#watched.get(facts.id)?.isDown === true;
  }

  /** The nearest first; suspected gateways and those that are down last. */
  ordered(members: readonly MemberView[]): readonly MemberView[] {
    const rank = (each: MemberView): number =>
      (this.isDown(each) ? 1e9 : 0) + (each.state === 'alive' ? 0 : 1e8) + (each.rttMs ?? 1e6);
    return members.toSorted((a, b) => rank(a) - rank(b));
  }

  /** Whether the gateway responds. That takes a round trip if it was not called lately. */
  async responds(member: MemberView): Promise<boolean> {
    const watched = this.#watch(member);
    if (watched.heardMs === undefined && !watched.isDown) {
      await new Promise<void>((resolve) => {
        const once = (): void => {
          watched.listeners.delete(once);
          resolve();
        };
        watched.listeners.add(once);
      });
    }
    return !watched.isDown;
  }

  /** As `CallingFleet.call`, but it ends with `silentText` as soon as the gateway is down and another one is not. */
  call(
    member: MemberView,
    { service, body, waitMs, isRepeatable, others, onEnd }: WatchedCall,
  ): Promise<CallResult> {
    const watched = this.#watch(member);
    const sentMs = this.#fleet.clock.monoMs();
    return new Promise((resolve) => {
      const end = (result: CallResult): void => {
        watched.listeners.delete(look);
        resolve(result);
      };
      const look = (): void => {
        if (!watched.isDown) return;
        const silentMs = this.#fleet.clock.monoMs() - Math.max(sentMs, watched.heardMs ?? 0);
        const isOver = isRepeatable || silentMs > writeSilenceMsMax;
        if (isOver && others.some((each) => !this.isDown(each))) end({ ok: false, error: silentText });
      };
      watched.listeners.add(look);
      void this.#fleet.call(member.facts.id, service, body, waitMs, this.#pool).then(end).finally(onEnd);
    });
  }

  /** Tells the gateway with the next ping that nobody waits for this request. */
  cancel(member: MemberView, id: string): void {
    this.#watch(member).cancelled.push(id);
  }

  #watch(member: MemberView): Watched {
    const usedMs = this.#fleet.clock.monoMs();
    const existing = this.#watched.get(member.facts.id);
    if (existing !== undefined) return Object.assign(existing, { member, usedMs });
    const watched = {
      member,
      usedMs,
      heardMs: undefined,
      isDown: false,
      cancelled: [],
      listeners: new Set<() => void>(),
    };
    this.#watched.set(member.facts.id, watched);
    void this.#ping(watched);
    return watched;
  }

  async #ping(watched: Watched): Promise<void> {
    const { id } = watched.member.facts;
    // A gateway that is down is watched until membership has had time to notice.
    while (
      watched.listeners.size > 0 ||
      this.#fleet.clock.monoMs() - watched.usedMs < (watched.isDown ? 12 : 1) * warmMs
    ) {
      const cancel = watched.cancelled.splice(0);
      // The first ping also opens the connection.
      const waitMs = pingMsMax + (watched.heardMs === undefined ? 6 : 3) * (watched.member.rttMs ?? 150);
      const body = Buffer.from(JSON.stringify({ cancel }));
      const result = await this.#fleet.call(id, 'http', body, Math.ceil(waitMs), this.#pool);
      watched.isDown = !result.ok || result.body.length > 0;
      if (watched.isDown) for (const each of result.ok ? [] : cancel) watched.cancelled.push(each);
      else watched.heardMs = this.#fleet.clock.monoMs();
      for (const listener of watched.listeners) listener();
      await delay(pingEveryMs, undefined, { ref: false });
    }
    this.#watched.delete(id);
  }
}
