import { contiguousHead, countSeqs, headOf, missingRanges } from '../../src/crdt/seq-ranges.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import type { Instant } from '../../src/kernel/instant.ts';
import { incompleteText } from '../../src/node/completeness.ts';
import { startingText } from '../../src/node/startup-check.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { Replica } from '../../src/node/replica.ts';
import { Kind } from '../../src/state/kinds.ts';
import { isLive, type Member } from '../../src/swim/member.ts';
import type { ConflictView, FleetCounters, OriginView, QuarantineView, ZoneView } from './fleet-port.ts';

// What the fleet's endpoints show of this gateway's machine.

/** Number of gaps that are shown of each origin. */
const gapsShownMax = 10;

export function zoneViews(machine: GatewayMachine): readonly ZoneView[] {
  return machine.replica.zones.map((zone) => {
    const owner = machine.swim.memberById(zone.ownerId);
    const isOwn = zone.ownerId === machine.nodeId;
    const reachable = isOwn || (owner !== undefined && isLive(owner));
    const ready = !isOwn || machine.replica.zoneReady(zone);
    return {
      prefix: zone.prefix,
      ownerId: zone.ownerId,
      owner: owner?.facts.name ?? '',
      region: owner?.facts.region ?? '',
      term: zone.term,
      sinceMs: zone.atMs ?? foundedMs(machine.replica, zone.prefix),
      cause: zone.cause ?? 'founded',
      by: nodeNameOf(machine, zone.byNode ?? ''),
      reason: zone.reason ?? '',
      reachable,
      ready,
      problem: (isOwn && waitingText(machine)) || zoneProblem(owner, reachable, ready),
    };
  });
}

export function originViews(machine: GatewayMachine, now: Instant): readonly OriginView[] {
  return [...machine.replica.origins()].map(({ origin, nodeId, seen }) => {
    const member = machine.swim.memberById(nodeId);
    const headKnown = Math.max(machine.replication.headKnown(origin), headOf(seen));
    const gaps = headKnown === 0 ? [] : missingRanges([{ from: 1, to: headKnown }], seen);
    const isOwn = origin === machine.replica.origin;
    return {
      origin,
      nodeId,
      node: member?.facts.name ?? '',
      region: member?.facts.region ?? '',
      headKnown,
      headSeen: headOf(seen),
      contiguous: contiguousHead(seen),
      missing: countSeqs(gaps),
      gaps: gaps.slice(0, gapsShownMax),
      ageMs: isOwn ? 0 : machine.replication.freshness(origin, now)?.ageMs,
      active: isOwn || member?.facts.origin === origin,
    };
  });
}

/** The gateway that has this local number of an origin; undefined if the number is unknown. */
export function writerView(
  machine: GatewayMachine,
  originRef: number,
): Pick<OriginView, 'origin' | 'node' | 'nodeId' | 'region'> | undefined {
  const row = machine.replica.writer(originRef);
  if (row === undefined) return undefined;
  const facts = machine.swim.memberById(row.nodeId)?.facts;
  return { origin: row.origin, nodeId: row.nodeId, node: facts?.name ?? '', region: facts?.region ?? '' };
}

export function conflictViews(
  machine: GatewayMachine,
  after: string,
  limit: number,
): readonly ConflictView[] {
  const { view } = machine.replica;
  return view.setAside('conflicts', idOf(after), limit).map((kept) => ({
    id: String(kept.id),
    zone: kept.zone,
    kind: kept.kind,
    key: kept.key,
    value: kept.value,
    term: kept.term,
    zoneTerm: kept.zoneTerm,
    stamp: kept.stamp,
    origin: kept.origin,
    seq: kept.seq,
    node: writerName(machine, kept.origin),
    keptMs: Math.floor(kept.atUs / 1000),
    replayed: kept.replayed,
  }));
}

export function quarantineViews(
  machine: GatewayMachine,
  after: string,
  limit: number,
): readonly QuarantineView[] {
  const { view } = machine.replica;
  return view.setAside('quarantine', idOf(after), limit).map((kept) => ({
    id: String(kept.id),
    reason: kept.why,
    kind: kept.kind,
    key: kept.key,
    origin: kept.origin,
    seq: kept.seq,
    node: writerName(machine, kept.origin),
    keptMs: Math.floor(kept.atUs / 1000),
  }));
}

/** `transport`: counters of the network. */
export function fleetCounters(
  machine: GatewayMachine,
  transport: Readonly<Record<string, number>>,
  now: Instant,
): FleetCounters {
  const { view } = machine.replica;
  const swim = machine.swim.stats();
  const { stats: replication, queues } = machine.replication.status(now);
  return {
    totals: {
      ...transport,
      ...snake('swim', swim),
      ...snake('replication', replication),
      ...snake('forward', machine.rpc.forwarding.counts),
      ...snake('confirm', machine.rpc.consistentReads.counts),
      foreign: machine.foreign,
    },
    queues: Object.entries(queues).map(([name, { messages, dropped }]) => ({
      name,
      length: messages,
      lengthMax: 0,
      dropped,
    })),
    healthScore: swim.health,
    divergence: { found: replication.divergences, repaired: replication.divergencesRepaired, lastMs: 0 },
    conflicts: view.setAsideCount('conflicts').now,
    quarantined: view.setAsideCount('quarantine').ever,
  };
}

/** The name of a member, or its id if it is no member. */
export function nodeNameOf(machine: GatewayMachine, nodeId: string): string {
  return machine.swim.memberById(nodeId)?.facts.name ?? nodeId;
}

function writerName(machine: GatewayMachine, origin: OriginId): string {
  const log = machine.replica.originLog(origin);
  return log === undefined ? origin : nodeNameOf(machine, log.nodeId);
}

/** See `FleetPort.waiting`. */
export function waitingText({ isComplete, isStarting }: GatewayMachine): string {
  if (!isComplete) return incompleteText;
  return isStarting ? startingText : '';
}

function zoneProblem(owner: Member | undefined, reachable: boolean, ready: boolean): string {
  if (owner === undefined) return 'its gateway is not a member';
  if (!reachable) return `${owner.facts.name} is not reachable`;
  return ready ? '' : 'its handoff to this gateway is in progress';
}

/** When a zone was founded. The founding grant has no time of its own, but its stamp is one. */
function foundedMs({ view }: Replica, prefix: string): number {
  return Math.floor((view.get(Kind.zone, prefix)?.stamp ?? 0) / 1000);
}

/** Parses an id, which is a number shown as text. 0 if it is invalid. */
function idOf(text: string): number {
  return /^\d{1,15}$/.test(text) ? Number(text) : 0;
}

/** Names counters as metrics do: `swim_probes_sent`. */
function snake(part: string, counts: object): Readonly<Record<string, number>> {
  const named: Record<string, number> = {};
  for (const [name, value] of Object.entries(counts)) {
    if (typeof value !== 'number') continue;
    named[`${part}_${name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)}`] = value;
  }
  return named;
}
