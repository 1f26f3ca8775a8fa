import { coversRanges } from '../../src/crdt/seq-ranges.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { until, type Clock } from '../../src/kernel/clock.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { Replica } from '../../src/node/replica/replica.ts';
import type { CallResult } from '../../src/node/requests/calls.ts';
import { isLive, type Member } from '../../src/swim/member.ts';
import { packGrant, unpackHasLogs, type SeenLogs } from './peer-services.ts';

/** How long another gateway may take to fetch what it lacks. */
const fetchMsMax = 5000;
/** Longer than that, so that a refusal arrives too. */
const replyMsMax = fetchMsMax + 2000;
const askedMax = 8;

type Call = (nodeId: string, body: Uint8Array, waitMs: number) => Promise<CallResult>;

/** Keeps a gateway from leaving with the only copy of a write. That includes the writes of groups, and of gateways that are gone. */
export class OnlyCopy {
  readonly #replica: Replica;
  readonly #clock: Clock;
  /** The checks that are under way or have passed. Two gateways that leave together must not rely on each other. */
  #leaving = 0;

  constructor(replica: Replica, clock: Clock) {
    this.#replica = replica;
    this.#clock = clock;
  }

  /** Why this gateway must not leave yet. Undefined: a gateway that stays has all that is stored at this one, or this is the last one. */
  async problem(machine: GatewayMachine, call: Call): Promise<string | undefined> {
    this.#leaving += 1;
    const problem = await askOthers(machine, call);
    if (problem !== undefined) this.#leaving -= 1;
    return problem;
  }

  /** The other gateway's side: whether it gets all these entries in time, and stays. */
  async hasLogs(logs: SeenLogs): Promise<boolean> {
    const hasAll = (): boolean =>
      logs.every(({ origin, seen }) =>
        coversRanges(this.#replica.originLog(origin as OriginId)?.seen ?? [], seen),
      );
    return (await until(this.#clock, () => this.#leaving > 0 || hasAll(), fetchMsMax)) && this.#leaving === 0;
  }
}

async function askOthers({ replica, swim, nodeId }: GatewayMachine, call: Call): Promise<string | undefined> {
  const others = swim.members().filter(({ state, facts }) => state !== 'left' && facts.id !== nodeId);
  const [grant] = replica.zones.toSorted((a, b) => (b.atMs ?? 0) - (a.atMs ?? 0));
  if (others.length === 0 || grant === undefined) return undefined;
  const live = others.filter(isLive);
  const liveIds = new Set(live.map(({ facts }) => facts.id));
  const logs = [...replica.origins()]
    .filter((log) => !liveIds.has(log.nodeId))
    .map(({ origin, seen }) => ({ origin, seen: [...seen] }));
  const question = packGrant({ ...grant, logs });
  const distanceOf = ({ facts }: Member): number => swim.rttMs(facts.id) ?? fetchMsMax;
  const asked = live.toSorted((a, b) => distanceOf(a) - distanceOf(b)).slice(0, askedMax);
  const confirmations = asked.map(async ({ facts }) => {
    const result = await call(facts.id, question, replyMsMax);
    if (!result.ok || !unpackHasLogs(result.body)) throw new Error('not confirmed');
  });
  const isConfirmed = await Promise.any(confirmations).then(
    () => true,
    () => false,
  );
  if (isConfirmed) return undefined;
  const why =
    asked.length === 0
      ? 'no other gateway is reachable'
      : `none of ${asked.map(({ facts }) => facts.name).join(', ')} confirms that it has them and stays`;
  return (
    `this gateway may have the only copy of some writes: ${why}. Try again when "grapevine status" at another gateway ` +
    'shows no lag. "grapevine leave -force" accepts their loss'
  );
}
