// Consul's agent responds to a registration once the servers have it, so the next default read shows it on every host. Here the
// gateway writes an agent's services and checks into its own log, which no leader of a group knows. So before the response it asks
// the other gateways of its region to reply when they have that log.
//
// As at Consul, trouble does not fail a registration: it then arrives later. A gateway that replies late is not waited for again
// until it has replied in time.

import { hearsLogPositions } from '../../src/kernel/last-release.ts';
import type { LogPosition } from '../../src/node/requests/rpc-messages.ts';
import type { GossipFleet } from './gossip-fleet.ts';
import { isLive } from './member-status.ts';
import { packPosition } from './peer-services.ts';

/** This leaves a light agent's heartbeat time for its own write, and for the way back. */
const waitMsMax = 500;

export class RegionWait {
  readonly #fleet: Pick<GossipFleet, 'call' | 'members' | 'self'>;
  readonly #ownHead: () => LogPosition;
  /** The ids of the gateways whose latest reply was late. */
  readonly #late = new Set<string>();
  #latest: { readonly head: LogPosition; readonly arrived: Promise<unknown> } | undefined;

  constructor(fleet: Pick<GossipFleet, 'call' | 'members' | 'self'>, ownHead: () => LogPosition) {
    this.#fleet = fleet;
    this.#ownHead = ownHead;
  }

  /** Resolves when readers at the region's other gateways see all that this one has logged. Undefined: there are no others. */
  untilOwnLogArrives(): Promise<unknown> | undefined {
    const head = this.#ownHead();
    if (head.origin === this.#latest?.head.origin && head.seq === this.#latest.head.seq)
      return this.#latest.arrived;
    const self = this.#fleet.self('lan').facts;
    const ids = this.#fleet
      .members('lan')
      .filter((member) => isLive(member) && hearsLogPositions(member.facts))
      .flatMap(({ facts }) => (facts.region === self.region && facts.id !== self.id ? facts.id : []));
    for (const id of this.#late) if (!ids.includes(id)) this.#late.delete(id);
    if (ids.length === 0) return undefined;
    const awaited = ids.flatMap((id) => {
      const replied = this.#ask(id, head);
      return this.#late.has(id) ? [] : replied;
    });
    this.#latest = { head, arrived: Promise.all(awaited) };
    return this.#latest.arrived;
  }

  async #ask(id: string, head: LogPosition): Promise<void> {
    const { ok } = await this.#fleet.call(id, 'log-position', packPosition(head), waitMsMax);
    if (ok) this.#late.delete(id);
    else this.#late.add(id);
  }
}
