import { coversRanges, type SeqRanges } from '../../src/crdt/seq-ranges.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { until, type Clock } from '../../src/kernel/clock.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { Replica } from '../../src/node/replica/replica.ts';
import type { CallResult } from '../../src/node/requests/calls.ts';
import { isLive, type Member } from '../../src/swim/member.ts';
import { packGrant } from './peer-services.ts';

/** How long another gateway may take to fetch what it lacks. */
const fetchMsMax = 5000;
const askedMax = 8;

type Logs = readonly { readonly origin: string; readonly seen: SeqRanges }[];

/**
 * Why this gateway must not leave yet: no other gateway confirms that it has all writes that are stored here. That includes those of
 * groups, and of gateways that are gone. Undefined: one confirms it, or this is the last gateway.
 */
export async function onlyCopyProblem(
  machine: GatewayMachine,
  call: (nodeId: string, body: Uint8Array, waitMs: number) => Promise<CallResult>,
): Promise<string | undefined> {
  const { replica, swim, nodeId } = machine;
  const others = swim.members().filter(({ state, facts }) => state !== 'left' && facts.id !== nodeId);
  // A gateway before 0.9 ignores the logs. It confirms the data of the zone that has moved last.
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
    const result = await call(facts.id, question, fetchMsMax);
    if (!result.ok) throw new Error(result.error);
  });
  const why =
    asked.length === 0
      ? 'no other gateway is reachable'
      : `they have not provably reached ${asked.map(({ facts }) => facts.name).join(' or ')}`;
  return Promise.any(confirmations).then(
    () => undefined,
    () =>
      `this gateway may have the only copy of some writes: ${why}. Try again when "grapevine status" at another gateway ` +
      'shows no lag. "grapevine leave -force" accepts their loss',
  );
}

/** The other gateway's side: whether it gets all these entries in time. */
export function receivesLogs(replica: Replica, clock: Clock, logs: Logs): Promise<boolean> {
  const hasAll = (): boolean =>
    logs.every(({ origin, seen }) => coversRanges(replica.originLog(origin as OriginId)?.seen ?? [], seen));
  return until(clock, hasAll, fetchMsMax);
}
