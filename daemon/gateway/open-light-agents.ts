import { regionDistances } from '../../compat/fleet/region-distances.ts';
import { randomUUID } from 'node:crypto';
import type { AccessControl } from '../../compat/acl/access-control.ts';
import type { BuiltAgent } from '../../compat/agent/build-agent.ts';
import { systemPorts } from '../../compat/checks/runner-ports.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { AskRemote } from '../../compat/dns/remote-catalog.ts';
import type { FleetPort } from '../../compat/fleet/fleet-port.ts';
import type { GossipFleet } from '../../compat/fleet/gossip-fleet.ts';
import { isLive } from '../../compat/fleet/member-status.ts';
import type { Interceptor } from '../../compat/http/interceptor.ts';
import type { NameSearch } from '../../compat/light/light-agents-port.ts';
import { LightAgents } from '../../compat/light/light-agents.ts';
import type { Logger } from '../../src/kernel/logger.ts';
import type { Replica } from '../../src/node/replica/replica.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { coordinateOrigin } from '../../src/state/catalog/coordinates.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { NodeValue } from '../../src/state/values.ts';
import type { HostKeys } from '../../compat/light/host-keys.ts';
import { fleetProbes, knownGateways, regionPeers } from '../../compat/light/gateway-facts.ts';

export interface LightAgentParts {
  readonly config: AgentConfig;
  readonly view: ReadView;
  readonly replica: Replica;
  readonly loop: DriveLoop;
  readonly fleet: GossipFleet;
  readonly agent: BuiltAgent;
  readonly access: AccessControl;
  readonly interceptor: Interceptor;
  readonly responses: Interceptor['responses'];
  /** Set while Consul owns the catalog during a migration. */
  readonly source: () => AskRemote | undefined;
  readonly isConsulOff: () => boolean;
  /** What in a migration keeps this gateway from serving hosts. */
  readonly obstacle: () => string | undefined;
  readonly claimName: (node: NodeValue) => Promise<boolean | undefined>;
  readonly hostKeys: HostKeys | undefined;
  readonly log: Logger;
}

/** Lets light agents attach to this gateway. */
export function openLightAgents(parts: LightAgentParts): LightAgents {
  const { config, view, replica, loop, fleet, agent, access, interceptor, source, log } = parts;
  const onCommit: DriveLoop['onCommit'] = (listener) => loop.onCommit(listener);
  let search: Promise<NameSearch> | undefined;
  const probes = fleetProbes(replica, loop, fleet);
  const agents = new LightAgents({
    view,
    propose: agent.propose,
    untilInRegion: () => fleet.regionWait.untilOwnLogArrives(),
    onCommit,
    scheduler,
    searchNames: async (question, caller) => {
      search ??= import('../../compat/dns/name-search.ts').then(({ nameSearch }) =>
        nameSearch({
          view,
          scheduler,
          onCommit,
          source,
          monoMs: () => performance.now(),
          distanceOf: regionDistances(fleet, view, () => performance.now()),
        }),
      );
      return fleet.isComplete ? (await search)(question, caller) : undefined;
    },
    isOwn: (row) => replica.isOwnRow(row),
    writerOf: (row) => replica.writer(row.origin)?.nodeId,
    resolve: (secret) => access.resolve(secret),
    datacenter: config.datacenter,
    problem: () => problemOf(fleet),
    coordinate: () => (config.gossip.disableCoordinates ? undefined : ownCoordinate(fleet)),
    eventsAtSource: () => interceptor.forwardsEvents?.() === true,
    isConsulOff: parts.isConsulOff,
    claimName: parts.claimName,
    hostKeys: parts.hostKeys,
    responses: parts.responses,
    gateways: () => knownGateways(fleet),
    peers: (isHostListener) => regionPeers(fleet, isHostListener),
    ...probes,
    obstacle: () => probes.obstacle() ?? parts.obstacle(),
    electionMs: fleet.electionMs,
    ownsCatalog: () => fleet.ownsCatalog(),
    lan: config.gossip.lan,
    massFailureShare: config.massFailurePercent / 100,
    criticalMsMax: config.join.reconnectMsMax,
    newId: randomUUID,
    fleetMs: () => fleet.clock.fleetMs(),
    ports: systemPorts,
    log,
  });
  agent.metrics.gauge('grapevine.light_agents.attached', () => agents.attachments.size);
  agent.metrics.gauge('grapevine.light_agents.known', () => agents.size);
  agent.metrics.gauge('grapevine.light_agents.mass_failure', () => agents.attachments.inMassFailure);
  return agents;
}

function ownCoordinate(fleet: FleetPort): NonNullable<ReturnType<FleetPort['coordinate']>> {
  const { vec, error, adjustment, height } = fleet.coordinate() ?? coordinateOrigin;
  return { vec: [...vec], error, adjustment, height };
}

function problemOf(fleet: FleetPort): string | undefined {
  const self = fleet.self('lan');
  if (!isLive(self)) return 'this gateway is leaving';
  return fleet.waiting === '' ? undefined : fleet.waiting;
}
