import type { FleetPort, MemberView } from '../fleet/fleet-port.ts';
import { isLive } from '../fleet/member-status.ts';

type Members = Pick<FleetPort, 'members' | 'self'>;

/** The tag by which a gateway with ACLs says whether it has `server = true`. Versions that cannot read sealed secrets lack it. */
export const serverTag = 'acl_server';

/** All gateways but this one, and those that have left. */
export function otherMembers(fleet: Members): readonly MemberView[] {
  const self = fleet.self('lan').facts.id;
  return fleet.members('lan').filter(({ facts, state }) => facts.id !== self && state !== 'left');
}

/** The other servers that live: the nearest first, suspected ones last. */
export function otherServers(fleet: Members): readonly MemberView[] {
  const distance = ({ state, rttMs }: MemberView): number => (state === 'alive' ? (rttMs ?? 1e6) : 1e9);
  return otherMembers(fleet)
    .filter((member) => isLive(member) && member.facts.tags[serverTag] === '1')
    .toSorted((a, b) => distance(a) - distance(b));
}

/** Whether every gateway recognises tokens whose secrets are sealed. */
export function allReadSealed(fleet: Members): boolean {
  return otherMembers(fleet).every(({ facts }) => serverTag in facts.tags);
}
