import { shuffled } from '../../src/kernel/shuffle.ts';
import type { CallResult } from '../../src/node/requests/calls.ts';
import type { CallService } from '../../src/node/requests/rpc-messages.ts';
import { hashText } from '../../src/replication/hash.ts';
import { nodeTimers } from '../../src/runtime/timers.ts';
import { Wakeup } from '../../src/sharing/ports.ts';
import { isLive, memberFacts } from '../../src/swim/member.ts';
import {
  bytes,
  finite,
  flag,
  fromBytes,
  list,
  nullable,
  oneOf,
  optional,
  struct,
} from '../../src/wire/schema.ts';
import { text, toBytes, uint, union } from '../../src/wire/schema.ts';
import type { MemberView } from './fleet-port.ts';
import { watchedCalls, type CallingFleet } from './watched-calls.ts';

// A gateway with `ports.serf_wan = -1` reaches other datacenters through a *neighbour*: a gateway of its own datacenter that is in
// the WAN pool. It keeps a blocking call open there for the members of the other datacenters, and has its calls relayed.

type Request =
  /** Returns the members of other datacenters, once their digest is not `known` or after `listMsMax`. */
  | { readonly kind: 'members'; readonly known: number | null }
  | {
      readonly kind: 'call';
      readonly to: string;
      readonly service: 'http' | 'share' | 'migration';
      readonly body: Uint8Array;
      readonly waitMs: number;
    };

const requestSchema = union<Request>({
  members: [1, struct({ known: nullable(finite) })],
  call: [
    2,
    struct({
      to: text(64),
      service: oneOf('http', 'share', 'migration'),
      body: bytes(16 * 1024 * 1024),
      waitMs: uint(24 * 3600 * 1000),
    }),
  ],
});

const membersSchema = list(
  struct<MemberView>({
    facts: memberFacts,
    state: oneOf('alive', 'suspect', 'failed', 'left'),
    leaving: flag,
    incarnation: uint(),
    rttMs: optional<number | undefined>(finite, undefined),
    sinceMs: uint(),
  }),
  100_000,
);

/** Round trips are renewed this often. */
const listMsMax = 30_000;
/** For the hop to the neighbour and back. The value is an estimate. */
const hopMsMax = 2000;
const retryMs = 1000;

function digestOf(members: readonly MemberView[]): number {
  return members.reduce(
    (sum, { facts, state }) => sum + hashText(`${facts.id} ${facts.protocolMax} ${state}`),
    0,
  );
}

/** The side of the gateway that is not in the WAN pool. */
export class WanNeighbour {
  readonly #fleet: CallingFleet;
  readonly #changed = new Wakeup(nodeTimers);
  #neighbour: MemberView | undefined;
  #isStopped = false;
  /** The members of other datacenters, as a neighbour listed them last. */
  members: readonly MemberView[] = [];

  constructor(fleet: CallingFleet) {
    this.#fleet = fleet;
  }

  /** Returns a function that stops it. */
  start(): () => void {
    const stopHearing = this.#fleet.onMembersChanged(() => {
      const [existing, all] = [this.#neighbour, this.#candidates()];
      const isKept = all.some(
        ({ facts, incarnation }) => facts.id === existing?.facts.id && incarnation === existing.incarnation,
      );
      if (!isKept) this.#changed.wake();
    });
    void this.#run();
    return () => {
      this.#isStopped = true;
      stopHearing();
      this.#changed.wake();
    };
  }

  /** Calls a gateway of another datacenter. */
  async call(to: string, service: CallService, body: Uint8Array, waitMs: number): Promise<CallResult> {
    const neighbour = this.#neighbour;
    if (neighbour === undefined || (service !== 'http' && service !== 'share' && service !== 'migration')) {
      return { ok: false, error: 'no gateway of this datacenter that is in the WAN pool is reachable' };
    }
    const request = toBytes(requestSchema, { kind: 'call', to, service, body, waitMs: Math.ceil(waitMs) });
    const calls = watchedCalls(this.#fleet, 'lan');
    const [nearest = neighbour, ...others] = calls.ordered(this.#candidates());
    const relay = calls.isDown(neighbour) ? nearest : neighbour;
    const rest = [nearest, ...others].filter(({ facts }) => facts.id !== relay.facts.id);
    // The caller knows whether its call may be repeated.
    return calls.call(relay, {
      service: 'wan-relay',
      body: request,
      waitMs: waitMs + hopMsMax,
      isRepeatable: true,
      others: rest,
    });
  }

  /** Suspected gateways count only if there is no other. */
  #candidates(): readonly MemberView[] {
    const self = this.#fleet.self('lan').facts.id;
    const all = this.#fleet
      .members('lan')
      .filter(({ facts }) => facts.id !== self)
      .filter((member) => isLive(member) && Number(member.facts.tags['wan_join_port'] ?? 0) > 0);
    const alive = all.filter(({ state }) => state === 'alive');
    return alive.length > 0 ? alive : all;
  }

  async #run(): Promise<void> {
    const { region } = this.#fleet.self('lan').facts;
    let failedId = '';
    while (!this.#isStopped) {
      const rank = ({ facts }: MemberView): number =>
        facts.id === failedId
          ? 3
          : facts.id === this.#neighbour?.facts.id
            ? 0
            : facts.region === region
              ? 1
              : 2;
      const before = this.#neighbour;
      const [neighbour] = shuffled(this.#candidates(), Math.random).toSorted((a, b) => rank(a) - rank(b));
      this.#neighbour = neighbour;
      const isKnown = neighbour?.facts.id === before?.facts.id && failedId === '';
      const listing = neighbour && this.#list(neighbour, isKnown ? digestOf(this.members) : null);
      const changed = this.#changed.sleep(2 * listMsMax).then(() => 'changed' as const);
      const result = await (listing === undefined ? changed : Promise.race([listing, changed]));
      this.#changed.wake();
      failedId = result === undefined ? (neighbour?.facts.id ?? '') : '';
      if (result === undefined) await this.#changed.sleep(retryMs);
      else if (result !== 'changed') this.members = result;
    }
  }

  async #list({ facts }: MemberView, known: number | null): Promise<readonly MemberView[] | undefined> {
    const request = toBytes(requestSchema, { kind: 'members', known });
    const result = await this.#fleet.call(facts.id, 'wan-relay', request, listMsMax + hopMsMax);
    try {
      return result.ok ? fromBytes(membersSchema, result.body, 'members') : undefined;
    } catch {
      return undefined;
    }
  }
}

/** The side of a gateway in the WAN pool. Returns its handler of `wan-relay` calls. */
export function wanRelay(fleet: CallingFleet): (body: Uint8Array) => Promise<Uint8Array> {
  const changed = new Wakeup(nodeTimers);
  fleet.onMembersChanged(() => changed.wake());
  const others = (): readonly MemberView[] => {
    const { datacenter } = fleet.self('lan').facts;
    return fleet.members('wan').filter(({ facts }) => facts.datacenter !== datacenter);
  };
  return async (body) => {
    const request = fromBytes(requestSchema, body, 'request of a neighbour');
    if (request.kind === 'call') {
      const result = await fleet.call(request.to, request.service, request.body, request.waitMs, 'wan');
      if (!result.ok) throw new Error(result.error);
      return result.body;
    }
    const dueMs = fleet.clock.monoMs() + listMsMax;
    while (digestOf(others()) === request.known && fleet.clock.monoMs() < dueMs) {
      await changed.sleep(dueMs - fleet.clock.monoMs());
    }
    return toBytes(membersSchema, others());
  };
}
