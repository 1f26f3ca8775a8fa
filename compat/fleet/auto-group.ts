// `grapevine.auto_group` in a running datacenter: a region's servers become a group when the third arrives, as Consul's do.
//
// Only the gateway that acts for the owner of the root zone creates such a group, so a region gets one. Each gateway of the region
// then delegates its zones to it, except those that an operator or a rule has given to one gateway.

import { randomUUID } from 'node:crypto';
import type { Clock } from '../../src/kernel/clock.ts';
import type { Instant } from '../../src/kernel/instant.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import { planGroup, spareServers } from '../../src/node/groups/group-forming.ts';
import type { GroupCreate } from '../../src/state/groups.ts';
import type { Refusal } from '../../src/state/refusal.ts';
import type { ZoneValue } from '../../src/state/values.ts';
import type { ZoneDelegate } from '../../src/state/zones/commands.ts';
import { readGrants, Zones, type Zone } from '../../src/state/zones/zones.ts';
import type { ZoneRule } from './zone-placement.ts';

/** Without a cut, a server's log reaches every gateway within the first time, plus `perMemberMs` for each member. */
const [logAgeMsMax, perMemberMs] = [10_000, 150];

/** What this gateway is to do next. `newId`: for a new group. Call it again whenever members, zones or groups have changed. */
export function nextAutoGroupStep(
  {
    machine,
    port,
  }: { readonly machine: GatewayMachine; readonly port: { readonly clock: Clock; now(): Instant } },
  rules: readonly ZoneRule[],
  newId: () => string,
): GroupCreate | ZoneDelegate | undefined {
  if (!machine.isComplete || machine.isStarting) return undefined;
  const plan = nextGroup(machine, rules, newId, port.now());
  return plan ? automatic(plan, port.clock.fleetMs()) : nextDelegation(machine);
}

/**
 * Whether a region has the servers for a group, and lacks one. After an operator has dissolved its group, it gets another only for
 * a zone that nobody has placed, as after a takeover.
 */
export function awaitsGroup(machine: GatewayMachine, region: string): boolean {
  const { swim, replica } = machine;
  const groups = [...replica.groups.values()].filter((group) => group.region === region);
  if (groups.some(({ heirId }) => heirId === undefined)) return false;
  if (spareServers({ members: swim.members(), groups: replica.groups }, region).length < 3) return false;
  const isInRegion = (ownerId: string): boolean => swim.memberById(ownerId)?.facts.region === region;
  return groups.length === 0 || unplacedZones(machine, isInRegion).length > 0;
}

function nextGroup(
  machine: GatewayMachine,
  rules: readonly ZoneRule[],
  newId: () => string,
  now: Instant,
): GroupCreate | undefined {
  const { swim, replica } = machine;
  const zoneAt = (prefix: string) => replica.zones.find((zone) => zone.prefix === prefix);
  if (!machine.actsFor(zoneAt('')?.ownerId ?? '')) return undefined;
  // Another gateway may be about to create the group for such a rule.
  const isByRule = (region: string): boolean =>
    rules.some((rule) => 'region' in rule && rule.region === region && rule.group && !zoneAt(rule.prefix));
  // After a cut the servers are back sooner than their logs, in which an operator may have created a group.
  const members = swim.members();
  const isBehind = (region: string): boolean =>
    spareServers({ members, groups: replica.groups }, region).some(
      ({ facts }) => (machine.ageMs(facts.id, now) ?? 0) > logAgeMsMax + perMemberMs * members.length,
    );
  return [...new Set(members.map(({ facts }) => facts.region))]
    .filter((region) => awaitsGroup(machine, region) && !isByRule(region) && !isBehind(region))
    .map((region) => groupOfRegion(machine, region, 3, newId()))
    .find((plan) => plan.kind === 'group-create');
}

/** A group of three servers of a region or, where `wanted` and the region allow it, of five. It is named after the region. */
export function groupOfRegion(
  machine: GatewayMachine,
  region: string,
  wanted = 3,
  newId: string = randomUUID(),
): GroupCreate | Refusal {
  const view = { members: machine.swim.members(), groups: machine.replica.groups };
  const isSelf = (id: string): number => Number(id === machine.nodeId);
  // This gateway comes first: it has the group's register, so it can begin the first election at once.
  const spare = spareServers(view, region).toSorted((a, b) => isSelf(b.facts.id) - isSelf(a.facts.id));
  const size = Math.min(wanted, spare.length) >= 5 ? 5 : 3;
  const servers = spare.length < size ? [] : spare.slice(0, size).map(({ facts }) => facts.name);
  return planGroup({ ...view, id: newId, name: region, region, servers });
}

/** Marks a group as one that no command has made. */
export function automatic(plan: GroupCreate, nowMs: number): GroupCreate {
  return { ...plan, group: { ...plan.group, formedMs: nowMs } };
}

function nextDelegation(machine: GatewayMachine): ZoneDelegate | undefined {
  const { region } = machine.swim.self.facts;
  const group = [...machine.replica.groups.values()].find(
    (each) =>
      each.formedMs !== undefined &&
      each.region === region &&
      each.ballot > 0 &&
      machine.isReachable(each.id),
  );
  if (group === undefined) return undefined;
  // A later takeover decides itself whether the group can serve the zone (takeover.ts).
  const isLater = ({ cause, atMs = 0 }: ZoneValue): boolean =>
    cause === 'taken-over' && atMs > (group.formedMs ?? 0);
  const zone = unplacedZones(machine, (ownerId) => ownerId === machine.nodeId).find(
    ({ value, chain }) => machine.replica.zoneReady(value) && !chain.some(isLater),
  );
  const reason = 'the servers of the region have formed a group';
  return zone && { kind: 'zone-delegate', prefix: zone.value.prefix, toNodeId: group.id, reason };
}

/** The zones of these owners that they have by the founding of the datacenter, or by a takeover. */
function unplacedZones({ replica }: GatewayMachine, isOwner: (id: string) => boolean): readonly Zone[] {
  const owned = replica.zones.filter(({ ownerId }) => isOwner(ownerId));
  if (owned.length === 0) return [];
  const zones = new Zones(readGrants(replica.view));
  return owned.flatMap(({ prefix }) => zones.get(prefix) ?? []).filter((zone) => !isPlaced(zone));
}

/** Whether an operator or a rule has chosen the zone's owner. Steps of a migration, and grants that only raise a term, keep it. */
function isPlaced({ chain }: Zone): boolean {
  for (const [at, { cause, reason, prefix, ownerId }] of chain.entries()) {
    const before = chain[at + 1];
    if (cause === 'taken-over') return false;
    // Only a migration gives a reason for placing a zone.
    if (cause === 'placed' && reason === undefined) return true;
    if (cause === 'delegated' && (before?.prefix !== prefix || before.ownerId !== ownerId)) return true;
  }
  return false;
}
