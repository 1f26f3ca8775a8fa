import type { Instant } from '../kernel/instant.ts';
import type { MemberFacts } from '../swim/member.ts';
import type { SwimProfile } from '../swim/profile.ts';
import { Swim } from '../swim/swim.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import { Calls } from './requests/calls.ts';
import type { Effect, MachineOptions } from './machine-port.ts';
import { membershipEffect } from './membership-effects.ts';
import type { Message } from './message.ts';

export interface WanPoolOptions {
  /** The same as in the LAN pool, except for the name (`node.datacenter`) and the endpoint. */
  readonly self: MemberFacts;
  readonly incarnation: number;
  readonly profile: SwimProfile;
  readonly random: () => number;
  readonly now: Instant;
}

/**
 * Consul's WAN pool, in which gateways of all datacenters meet: membership and calls, but no state. Its members belong
 * to different clusters, so its packets carry no cluster id.
 */
export class WanPool {
  readonly swim: Swim;
  readonly calls: Calls;
  readonly #emit: (effect: Effect) => void;

  constructor({ self, incarnation, profile, random, now }: WanPoolOptions, emit: (effect: Effect) => void) {
    this.#emit = emit;
    this.swim = new Swim({ self, incarnation, known: [], cluster: '', profile, random, nowMs: now.monoMs });
    this.calls = new Calls({
      nodeId: self.id,
      send: (to, body) =>
        emit({
          kind: 'send',
          pool: 'wan',
          to,
          channel: 'stream',
          bulk: false,
          message: { family: 'rpc', body },
        }),
      result: (token, result) => emit({ kind: 'call-result', token, result }),
    });
  }

  get nextTickMs(): number {
    return Math.min(this.swim.nextTickMs, this.calls.nextTickMs);
  }

  receive(from: Endpoint, message: Message, now: Instant): void {
    if (message.family === 'swim') return this.swim.receive(from, message.body, now.monoMs);
    if (message.family !== 'rpc') return undefined;
    const { body } = message;
    if (body.kind === 'call-reply') return this.calls.receiveReply(body);
    if (body.kind !== 'call') return undefined;
    const { id, service, body: bytes } = body;
    return this.#emit({ kind: 'called', pool: 'wan', to: from, from: body.from, id, service, body: bytes });
  }

  tick(now: Instant): void {
    this.swim.tick(now.monoMs);
    this.calls.tick(now);
  }

  /** Emits the effects of membership; returns whether there was anything. */
  drain(): boolean {
    const effects = this.swim.takeEffects();
    for (const each of effects) {
      // Members are not stored: after a start the WAN pool is joined again as configured.
      const effect = membershipEffect('wan', each);
      if (effect !== undefined) this.#emit(effect);
    }
    return effects.length > 0;
  }
}

/** This gateway as the WAN pool knows it. */
export function wanOptions(
  { self, replica, incarnation, random, now }: MachineOptions,
  { name, endpoint, profile }: NonNullable<MachineOptions['wan']>,
): WanPoolOptions {
  return { self: { ...self, name, endpoint, origin: replica.origin }, incarnation, profile, random, now };
}
