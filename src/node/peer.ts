import type { Peer } from '../replication/topology.ts';
import { isLive, type Member } from '../swim/member.ts';
import type { Swim } from '../swim/swim.ts';

/** The round trip assumed to a member that was not measured: that to the other side of the Earth. */
const rttMsUnknown = 300;

/** A member as replication sees it. */
export function peerOf(member: Member, swim: Swim): Peer {
  const { id, name, endpoint, region, origin } = member.facts;
  const rttMs = swim.rttMs(id) ?? swim.estimateRttMs(id) ?? rttMsUnknown;
  return {
    id,
    name,
    endpoint,
    region,
    origin,
    live: isLive(member),
    hasLeft: member.state === 'left',
    rttMs,
  };
}
