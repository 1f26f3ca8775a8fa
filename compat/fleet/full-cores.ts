import { coreTag } from '../../src/node/core-tag.ts';
import type { FleetPort, MemberView } from './fleet-port.ts';
import { isLive } from './member-status.ts';

/** A member has this tag while its clients' requests to Consul stay slow. */
export const clientsTag = 'clients';

export function hasFullCore(member: MemberView): boolean {
  return isLive(member) && member.facts.tags[coreTag] !== undefined;
}

/** The names of the gateways whose core is full. */
export function fullCores(fleet: Pick<FleetPort, 'members'>): readonly string[] {
  return fleet
    .members('lan')
    .flatMap((member) => (hasFullCore(member) ? member.facts.name : []))
    .toSorted();
}
