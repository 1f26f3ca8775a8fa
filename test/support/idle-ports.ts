import { writtenMsMax } from '../../migration/calls/table.ts';
import type { GatewayPort } from '../../migration/ports/gateway-port.ts';
import type { EvidenceSink } from '../../migration/ports/parts.ts';

/** The part of a `GatewayPort` for a gateway that is in no group and not busy, and whose log all others have. */
export class WithoutGroups {
  readonly leaderships: GatewayPort['leaderships'] = () => [];
  readonly serversOf: GatewayPort['serversOf'] = () => undefined;
  readonly fellowServers: GatewayPort['fellowServers'] = () => [];
  readonly lacksMajority: GatewayPort['lacksMajority'] = () => false;
  readonly groupWaits: GatewayPort['groupWaits'] = () => ({ callMs: writtenMsMax, ownerWaitMs: 0 });
  readonly backlog: GatewayPort['backlog'] = () => ({ messages: 0, bytes: 0 });
  readonly isCoreBusy: GatewayPort['isCoreBusy'] = () => false;
}

/** Asks for every read, and keeps nothing. */
export const noEvidence: EvidenceSink = {
  wants: () => true,
  responses: () => undefined,
  observed: () => {},
  acknowledged: () => {},
  relayed: () => {},
  mark: () => {},
};
