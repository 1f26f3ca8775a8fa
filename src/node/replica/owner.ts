import { isLive, type Member } from '../../swim/member.ts';
import type { Endpoint } from '../../wire/endpoint.ts';

/** The gateway or group that owns a zone, as requests reach it. */
export interface Owner {
  readonly name: string;
  readonly endpoint: Endpoint;
  readonly reachable: boolean;
  /** Others reach it, but this gateway does not. Requests fail at once, and nothing else follows from it. */
  readonly isLinkDown?: boolean;
  /** The newest version of the gossip protocol that it speaks. */
  readonly protocolMax: number;
  /** Set for a group: the ballot of the leader at `endpoint`, or 0 while requests have to wait for one. */
  readonly ballot?: number;
}

/** Why an owner cannot be asked now; undefined when it can. */
export function ownerProblem(owner: Owner | undefined): string | undefined {
  if (owner === undefined) return 'its gateway is not a member now';
  if (owner.isLinkDown === true) return `the link to ${owner.name} is down`;
  return owner.reachable ? undefined : `${owner.name} is not reachable`;
}

export function ownerOf(member: Member | undefined): Owner | undefined {
  if (member === undefined) return undefined;
  const { name, endpoint, protocolMax } = member.facts;
  return { name, endpoint, protocolMax, reachable: isLive(member) };
}
