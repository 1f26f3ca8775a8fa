import { standbysOf } from '../fleet/fleet-json.ts';
import type { FleetPort, GroupView } from '../fleet/fleet-port.ts';
import { isLive, serfStatus } from '../fleet/member-status.ts';
import { failureTolerance } from '../fleet/root-zone.ts';
import { metricText } from './metric-texts/all.ts';
import type { GaugeValue, Metrics } from './metrics.ts';

/** Adds the metrics of the fleet (docs/metrics.md). An origin has metrics only while its gateway logs under it. */
export function addFleetMetrics(metrics: Metrics, fleet: FleetPort): void {
  const counters = sharedCounters(fleet);
  metrics.gauges('grapevine.members', () => membersByState(fleet));
  metrics.gauges('grapevine.origin.missing', () => ofOrigins(fleet, ({ missing }) => missing));
  metrics.gauges('grapevine.origin.head', () => ofOrigins(fleet, ({ headKnown }) => headKnown));
  metrics.gauges('grapevine.origin.age_ms', () => ofOrigins(fleet, ({ ageMs }) => ageMs));
  metrics.gauges('grapevine.zones_unreachable', () => [
    { labels: {}, value: fleet.zones().filter(({ reachable, ready }) => !reachable || !ready).length },
  ]);
  metrics.gauges('grapevine.clock_offset_ms', () =>
    fleet.wrongClocks().map(({ name, offsetMs }) => ({ labels: { node: name }, value: offsetMs })),
  );
  addGroupMetrics(metrics, fleet);
  metrics.gauges('grapevine.gossip.queue_length', () =>
    counters().queues.map(({ name, length }) => ({ labels: { queue: name }, value: length })),
  );
  for (const { name: queue } of counters().queues) {
    const dropped = (): number => counters().queues.find(({ name }) => name === queue)?.dropped ?? 0;
    metrics.follow('grapevine.gossip.queue_dropped', dropped, { queue });
  }
  metrics.gauge('grapevine.gossip.health_score', () => counters().healthScore);
  metrics.gauge('memberlist.health.score', () => counters().healthScore);
  metrics.gauge('autopilot.healthy', () => Number(isHealthy(fleet)));
  countMemberChanges(metrics, fleet);
  metrics.gauge('grapevine.links_down', () => fleet.linksDown().length);
  metrics.gauge('grapevine.conflicts', () => counters().conflicts);
  metrics.follow('grapevine.quarantined', () => counters().quarantined);
  metrics.follow('grapevine.divergence.found', () => counters().divergence.found);
  metrics.follow('grapevine.divergence.repaired', () => counters().divergence.repaired);
  for (const total of Object.keys(counters().totals)) {
    const name = `grapevine.gossip.${total}`;
    const read = (): number => counters().totals[total] ?? 0;
    // Some of them are levels, such as open connections.
    if (metricText(name)?.kind === 'gauge') metrics.gauge(name, read);
    else metrics.follow(name, read);
  }
}

function addGroupMetrics(metrics: Metrics, fleet: FleetPort): void {
  const ofGroups = (name: string, read: (group: GroupView) => number): void =>
    metrics.gauges(`grapevine.group.${name}`, () =>
      fleet.groups.list().map((group) => ({ labels: { group: group.name }, value: read(group) })),
    );
  ofGroups('has_leader', ({ leaderId }) => Number(leaderId !== undefined));
  ofGroups('is_leader', ({ leaderId }) => Number(leaderId === fleet.self('lan').facts.id));
  ofGroups('failure_tolerance', ({ tolerates }) => tolerates);
  ofGroups('ballot', ({ ballot }) => ballot);
  ofGroups('rtt_ms', ({ seats }) => Math.max(0, ...seats.map(({ rttMs = 0 }) => rttMs)));
  metrics.gauge('autopilot.failure_tolerance', () => failureTolerance(fleet));
  metrics.gauge(
    'grapevine.zones_without_standby',
    () => fleet.zones().filter((zone) => standbysOf(zone) === 0).length,
  );
}

/** As `/v1/operator/autopilot/health` says. */
function isHealthy(fleet: FleetPort): boolean {
  const root = fleet.zones().find(({ prefix }) => prefix === '');
  const stayed = fleet.members('lan').filter(({ state }) => state !== 'left');
  return root?.reachable === true && stayed.every(isLive);
}

/** Serf's counters: how often this gateway saw a member come, fail and leave. */
function countMemberChanges(metrics: Metrics, fleet: FleetPort): void {
  const joined = metrics.counter('serf.member.join');
  const failed = metrics.counter('serf.member.failed');
  const left = metrics.counter('serf.member.left');
  const seen = new Map<string, number>();
  const look = (): void => {
    for (const member of fleet.members('lan')) {
      const status = serfStatus(member);
      const before = seen.get(member.facts.id);
      if (status === before) continue;
      seen.set(member.facts.id, status);
      if (status === 1) joined.add();
      else if (before !== undefined && status === 3) left.add();
      else if (before !== undefined && status === 4) failed.add();
    }
  };
  fleet.onMembersChanged(look);
  look();
}

function membersByState(fleet: FleetPort): readonly GaugeValue[] {
  const counts = new Map<string, { region: string; state: string; count: number }>();
  for (const { state, facts } of fleet.members('lan')) {
    const key = `${state} ${facts.region}`;
    const existing = counts.get(key) ?? { region: facts.region, state, count: 0 };
    existing.count += 1;
    counts.set(key, existing);
  }
  return [...counts.values()].map(({ region, state, count }) => ({
    labels: { region, state },
    value: count,
  }));
}

function ofOrigins(
  fleet: FleetPort,
  read: (origin: ReturnType<FleetPort['origins']>[number]) => number | undefined,
): readonly GaugeValue[] {
  return fleet.origins().flatMap((origin) => {
    const value = origin.active ? read(origin) : undefined;
    return value === undefined ? [] : [{ labels: { node: origin.node || origin.nodeId }, value }];
  });
}

/** Reads the counters once for all metrics that are read together: there are about a hundred of each. */
function sharedCounters(fleet: FleetPort): FleetPort['counters'] {
  let existing: ReturnType<FleetPort['counters']> | undefined;
  return () => {
    if (existing === undefined) queueMicrotask(() => (existing = undefined));
    return (existing ??= fleet.counters());
  };
}
