import type { z } from 'zod';
import type { GatewayMember, GatewayPort } from '../ports/gateway-port.ts';
import { ask, otherLiveGateways, serve, type Call } from './calls.ts';

/** A call whose request and reply are both the value. Null: the gateway has no value, or sent a malformed one. */
export type Exchange<T> = Call<z.ZodType<T | null>, z.ZodType<T | null>>;

export interface SharedValueOptions<T> {
  readonly call: Exchange<T>;
  /** This gateway's value. */
  readonly read: () => T | undefined;
  /**
   * Combines another gateway's value with this gateway's. The result must not depend on the order or the number of calls.
   * `repliedBy`: the gateway whose reply this is; undefined for a request.
   */
  readonly merge: (theirs: T, repliedBy?: GatewayMember) => void | Promise<void>;
}

/**
 * A value that every gateway keeps. Two gateways send each other their values, and each merges what it receives. Unlike a
 * replicated register, this works while the owner of any zone is down.
 */
export class SharedValue<T> {
  readonly #gateway: GatewayPort;
  readonly #options: SharedValueOptions<T>;
  #stop: (() => void) | undefined;

  constructor(gateway: GatewayPort, options: SharedValueOptions<T>) {
    this.#gateway = gateway;
    this.#options = options;
    serve(gateway, options.call, async (theirs) => {
      if (theirs !== null) await options.merge(theirs);
      return options.read() ?? null;
    });
  }

  /** From now on, exchanges the value whenever a gateway joins or comes back. */
  start(): void {
    let known = new Set<string>();
    const onMembers = (): void => {
      const ids = otherLiveGateways(this.#gateway).map(({ nodeId }) => nodeId);
      const hasNewcomer = ids.some((id) => !known.has(id));
      known = new Set(ids);
      if (hasNewcomer) void this.exchange();
    };
    this.#stop = this.#gateway.onGatewaysChanged(onMembers);
    onMembers();
  }

  stop(): void {
    this.#stop?.();
  }

  /** Exchanges the value with these gateways. Returns the names of those with which that failed. Never rejects. */
  async exchange(members = otherLiveGateways(this.#gateway)): Promise<readonly string[]> {
    const { call, read, merge } = this.#options;
    const own = read() ?? null;
    // Each reply is merged as it arrives, so that a silent gateway does not delay the others.
    const failed = members.map(async (member) => {
      try {
        const theirs = await ask(this.#gateway, member.nodeName, call, own);
        if (theirs !== null) await merge(theirs, member);
        return [];
      } catch {
        return [member.nodeName];
      }
    });
    return (await Promise.all(failed)).flat();
  }
}
