import { contiguousHead, countSeqs, headOf, missingRanges } from '../../src/crdt/seq-ranges.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import type { Instant } from '../../src/kernel/instant.ts';
import { incompleteText } from '../../src/node/startup/completeness.ts';
import { startingText } from '../../src/node/startup/startup-check.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { Replica } from '../../src/node/replica/replica.ts';
import { Kind } from '../../src/state/kinds.ts';
import type {
  ConflictView,
  FleetCounters,
  GroupView,
  OriginView,
  QuarantineView,
  ZoneView,
} from './fleet-port.ts';
import { isLockRelease } from '../../src/state/zones/conflicts.ts';

// What the fleet's endpoints show of this gateway's machine.

/** Number of gaps that are shown of each origin. */
const gapsShownMax = 10;

export function groupViews({ groups, swim }: GatewayMachine): readonly GroupView[] {
  return groups
    .status()
    .filter(({ isDissolved }) => !isDissolved)
    .map((group) => {
      const rttMs = (nodeId: string): number | undefined =>
        groups.hasSeat(group.id) ? swim.rttMs(nodeId) : undefined;
      return { ...group, seats: group.seats.map((seat) => ({ ...seat, rttMs: rttMs(seat.nodeId) })) };
    })
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

export function zoneViews(machine: GatewayMachine): readonly ZoneView[] {
  const groups = groupViews(machine);
  return machine.replica.zones.map((zone) => {
    const { node: owner, region } = ownerView(machine, zone.ownerId);
    const group = groups.find(({ id }) => id === zone.ownerId);
    const isOwn = machine.actsFor(zone.ownerId);
    const reachable = machine.isReachable(zone.ownerId) && !group?.problem;
    const ready = !isOwn || machine.replica.zoneReady(zone);
    return {
      prefix: zone.prefix,
      ownerId: zone.ownerId,
      owner,
      ...(group && { group }),
      region,
      term: zone.term,
      sinceMs: zone.atMs ?? foundedMs(machine.replica, zone.prefix),
      cause: zone.cause ?? 'founded',
      by: nodeNameOf(machine, zone.byNode ?? ''),
      reason: zone.reason ?? '',
      reachable,
      ready,
      problem: (isOwn && waitingText(machine)) || zoneProblem(owner, group, reachable, ready),
    };
  });
}

export function originViews(machine: GatewayMachine, now: Instant): readonly OriginView[] {
  const groups = machine.groups.writers();
  return [...machine.replica.origins()].map(({ origin, nodeId, seen }) => {
    const member = machine.swim.memberById(nodeId);
    const headKnown = Math.max(machine.replication.headKnown(origin), headOf(seen));
    const gaps = headKnown === 0 ? [] : missingRanges([{ from: 1, to: headKnown }], seen);
    const isOwn = origin === machine.replica.origin;
    return {
      origin,
      nodeId,
      ...ownerView(machine, nodeId),
      headKnown,
      headSeen: headOf(seen),
      contiguous: contiguousHead(seen),
      missing: countSeqs(gaps),
      gaps: gaps.slice(0, gapsShownMax),
      ageMs: isOwn ? 0 : machine.replication.freshness(origin, now)?.ageMs,
      active:
        isOwn || (member?.facts.origin === origin && member.state !== 'left') || groups.includes(nodeId),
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
  return { origin: row.origin, nodeId: row.nodeId, ...ownerView(machine, row.nodeId) };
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
    isLockRelease: isLockRelease(kept),
  }));
}

export function quarantineViews(
  machine: GatewayMachine,
  after: string,
  limit: number,
): readonly QuarantineView[] {
  return machine.replica.view.setAside('quarantine', idOf(after), limit).map((kept) => ({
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
    quarantined: machine.replica.view.setAsideCount('quarantine').ever,
  };
}

/** The name of a member or a group, or its id if it is neither. */
export function nodeNameOf(machine: GatewayMachine, nodeId: string): string {
  return machine.ownerName(nodeId) ?? nodeId;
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

/** The name and region of a gateway or group; empty if it is not known. */
function ownerView(machine: GatewayMachine, id: string): Pick<OriginView, 'node' | 'region'> {
  const region = (machine.replica.groups.get(id) ?? machine.swim.memberById(id)?.facts)?.region;
  return { node: machine.ownerName(id) ?? '', region: region ?? '' };
}

function zoneProblem(
  owner: string,
  group: GroupView | undefined,
  reachable: boolean,
  ready: boolean,
): string {
  if (owner === '') return 'its gateway is not a member';
  if (reachable) return ready ? '' : 'its handoff to this gateway is in progress';
  if (group === undefined) return `${owner} is not reachable`;
  return `${owner} ${group.problem}`;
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
