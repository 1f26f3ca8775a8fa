import { randomUUID } from 'node:crypto';
import type { AgentConfig } from '../config/agent-config.ts';
import type { FleetPort, GroupView } from '../fleet/fleet-port.ts';
import type { Replica } from '../../src/node/replica/replica.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import { isLive } from '../fleet/member-status.ts';
import type { FitnessOptions } from './fitness.ts';
import type { Peers, RegionPeers } from './protocol.ts';
import type { KnownGateway } from './stranded-hosts.ts';
import { hasFullCore } from '../fleet/full-cores.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

// What the gateway's side of light agents reads from the fleet.

/** Agents ask all of them whenever they choose a gateway. */
const peersMax = 16;
/** How many gateways of each other region are listed. A host learns the rest once it is attached there. */
const othersMax = 3;

/** Member tags: where hosts reach this gateway's API and its listener for hosts, and an id of its process. */
export function agentTags(config: AgentConfig): Readonly<Record<string, string>> {
  const tags: Record<string, string> = { process: randomUUID().slice(0, 8) };
  for (const scheme of ['http', 'https'] as const) {
    const listeners = config[`${scheme}Listeners`]
      .filter((each) => each.kind === 'tcp')
      .map(({ host, port }) => ({
        host: host === '0.0.0.0' || host === '::' ? config.advertiseAddr : host,
        port,
      }));
    const chosen =
      listeners.find((each) => each.host === config.advertiseAddr) ??
      listeners.find((each) => !/^(127\.|::1$)/.test(each.host)) ??
      listeners[0];
    if (chosen !== undefined) tags[`${scheme}_addr`] = joinHostPort(chosen.host, chosen.port);
  }
  if (config.hostListener !== undefined)
    tags['hosts_addr'] = joinHostPort(config.advertiseAddr, config.hostListener.port);
  return tags;
}

/**
 * Failed gateways are included, because a gateway that is cut off takes all others for failed. `isHostListener`: the host has asked
 * at that listener, and gets the API only of gateways that have none.
 */
export function regionPeers(fleet: Pick<FleetPort, 'members' | 'self'>, isHostListener = false): Peers {
  const members = fleet
    .members('lan')
    .filter(({ state }) => state !== 'left')
    .toSorted((a, b) => Number(isLive(b)) - Number(isLive(a)) || (a.facts.name < b.facts.name ? -1 : 1));
  const peersOf = (region: string, max: number): RegionPeers => ({
    region,
    urls: members
      .filter(({ facts }) => facts.region === region)
      .slice(0, max)
      .flatMap(({ facts: { tags } }) =>
        ['http', 'https'].flatMap((scheme) => {
          const address = (isHostListener && tags['hosts_addr']) || tags[`${scheme}_addr`];
          return address ? `${scheme}://${address}` : [];
        }),
      )
      .toSorted(),
  });
  const own = fleet.self('lan').facts.region;
  const others = [...new Set(members.map(({ facts }) => facts.region))].filter((region) => region !== own);
  return { ...peersOf(own, peersMax), others: others.toSorted().map((region) => peersOf(region, othersMax)) };
}

export function knownGateways(fleet: Pick<FleetPort, 'members'>): ReadonlyMap<string, KnownGateway> {
  return new Map(
    fleet
      .members('lan')
      .map((each) => [
        each.facts.id,
        { isLive: isLive(each), region: each.facts.region, process: each.facts.tags['process'] },
      ]),
  );
}

/**
 * In a region with a group, a probe is the round of a consistent read. In any other region the owners of its zones must be reachable,
 * and in a region without zones all owners.
 */
export function fleetProbes(
  replica: Replica,
  loop: DriveLoop,
  port: FleetPort,
): Omit<FitnessOptions, 'ports'> {
  const groups = (): readonly string[] => {
    const { region } = port.self('lan').facts;
    const owners = new Set(replica.zones.map(({ ownerId }) => ownerId));
    // A group without zones or a majority has been given up.
    const isUsed = ({ id, tolerates }: GroupView): boolean => owners.has(id) || tolerates >= 0;
    return port.groups.list().flatMap((group) => (group.region === region && isUsed(group) ? group.id : []));
  };
  const confirm = (id: string): Promise<void> =>
    new Promise((resolve, reject) =>
      loop.ask({ kind: 'confirm', scope: { kind: 'group', id } }, (answer) =>
        answer.kind === 'confirmed' && answer.confirmation.kind === 'confirmed'
          ? resolve()
          : reject(unconfirmed),
      ),
    );
  return {
    probe: async () => {
      await loop.flushed();
      const ids = groups();
      return (
        ids.length === 0 ||
        Promise.any(ids.map(confirm)).then(
          () => true,
          () => false,
        )
      );
    },
    // A busy gateway notices the end of each flush late.
    hasSlowDisk: () => loop.hasSlowDisk && !hasFullCore(port.self('lan')),
    hasFullCore: () => hasFullCore(port.self('lan')),
    obstacle: () => {
      if (groups().length > 0) return undefined;
      const zones = port.zones();
      const own = zones.filter(({ region }) => region === port.self('lan').facts.region);
      const lost = (own.length > 0 ? own : zones).find(({ reachable }) => !reachable);
      return lost && `it does not reach ${lost.owner || 'the owner of a zone'}`;
    },
  };
}

const unconfirmed = new Error('the group has not confirmed');
