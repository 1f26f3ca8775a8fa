import { randomUUID } from 'node:crypto';
import type { Pool } from '../../src/node/machine-port.ts';
import { topic } from '../../src/state/topics.ts';
import { isLive } from '../../src/swim/member.ts';
import type { Endpoint } from '../../src/wire/endpoint.ts';
import type { Log } from '../../src/io/host/logging.ts';
import type { RunningFleet } from './gossip-fleet.ts';
import { automatic, groupOfRegion, nextAutoGroupStep } from './auto-group.ts';
import { nextPlacement, regionsOfGroups, type PlacementView, type ZoneRule } from './zone-placement.ts';

// What a gateway does whenever the members change. Each function returns one that stops it.

const placementIntervalMs = 5000;
const floodIntervalMs = 10_000;

/** Another member is alive, and this gateway belongs to a cluster. */
export function isConnected({ machine }: RunningFleet, pool: Pool): boolean {
  const swim = pool === 'lan' ? machine.swim : machine.wan?.swim;
  if (swim === undefined || (pool === 'lan' && machine.cluster === '')) return false;
  return swim.members().some((member) => member.facts.id !== machine.nodeId && isLive(member));
}

/** Joins the members of this datacenter in the WAN pool too, as Consul's servers do. */
export function floodWan(fleet: RunningFleet): () => void {
  const { machine, port } = fleet;
  if (machine.wan === undefined) return () => undefined;
  const { swim } = machine.wan;
  return onMembersOrEvery(fleet, floodIntervalMs, () => {
    const endpoints = machine.swim.members().flatMap((member): readonly Endpoint[] => {
      const { name, datacenter, endpoint, tags } = member.facts;
      const wanPort = Number(tags['wan_join_port'] ?? 0);
      if (!isLive(member) || member.facts.id === machine.nodeId || !(wanPort > 0)) return [];
      const known = swim.member(`${name}.${datacenter}`);
      return known !== undefined && isLive(known) ? [] : [{ address: endpoint.address, port: wanPort }];
    });
    // One live member reports the others.
    const [first] = endpoints;
    if (first !== undefined) void port.join([first], 'wan');
  });
}

/**
 * Creates the zones of the rules, where this gateway acts for the owner of the enclosing zone (`nextPlacement`).
 * With `autoGroup` it also does its part in forming groups (`nextAutoGroupStep`).
 */
export function placeZones(
  fleet: RunningFleet,
  { zones: rules, autoGroup }: { readonly zones: readonly ZoneRule[]; readonly autoGroup: boolean },
  log: Log,
): () => void {
  const { machine, loop } = fleet;
  if (rules.length === 0 && !autoGroup) return () => undefined;
  let busy = false;
  const look = (): void => {
    if (busy) return;
    const groups = machine.groups.status().filter(({ isDissolved }) => !isDissolved);
    const view: PlacementView = {
      rules,
      zones: machine.replica.zones.map(({ prefix, ownerId }) => ({
        prefix,
        ownerId: machine.actorOf(ownerId) ?? '',
      })),
      groupOf: (region) =>
        groups.find((group) => group.region === region && group.leaderId !== undefined)?.id,
      members: machine.swim.members().map((member) => ({
        id: member.facts.id,
        name: member.facts.name,
        region: member.facts.region,
        live: isLive(member),
      })),
      selfId: machine.nodeId,
    };
    const command =
      nextPlacement(view) ??
      regionsOfGroups(view)
        .filter((region) => !groups.some((group) => group.region === region))
        .map((region) => groupOfRegion(machine, region))
        .filter((plan) => plan.kind === 'group-create')
        .map((plan) => automatic(plan, fleet.port.clock.fleetMs()))[0] ??
      (autoGroup ? nextAutoGroupStep(fleet, rules, randomUUID) : undefined);
    if (command === undefined) return;
    busy = true;
    loop.propose(command, (outcome) => {
      busy = false;
      if (outcome.kind === 'refused' || outcome.kind === 'not-owned') return;
      if (command.kind === 'group-create') log.info({ group: command.group.name }, 'group created');
      else {
        const text =
          command.kind === 'zone-place' ? 'zone placed by rule' : "zone delegated to the region's group";
        log.info({ prefix: command.prefix, to: machine.ownerName(command.toNodeId) }, text);
      }
      look();
    });
  };
  const stops = [
    onMembersOrEvery(fleet, placementIntervalMs, look),
    loop.onCommit((touched) => (touched.has(topic.groups) ? look() : undefined)),
  ];
  return () => stops.forEach((stop) => stop());
}

function onMembersOrEvery({ port }: RunningFleet, intervalMs: number, look: () => void): () => void {
  const timer = setInterval(look, intervalMs).unref();
  const stop = port.onMembersChanged(look);
  look();
  return () => {
    clearInterval(timer);
    stop();
  };
}
