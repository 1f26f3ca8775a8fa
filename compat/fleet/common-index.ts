import { isFreshIndex } from '../../src/kernel/stamp.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import { isOfEveryGateway, zonesInScope } from './zones-in-scope.ts';

/**
 * Whether every gateway that has returned `index` for keys in this scope has returned the same keys as this one does under that
 * index. The caller has a proof that this replica has all keys that any owner had written when the client asked.
 *
 * The keys of one zone come from one log at a time, and a gateway shows a key under its stamp only if it has all earlier entries
 * (`ReplicaCore.mergeScope`). So a stamp names one state of the zone, unless it is among the `AmbiguousStamps`.
 */
export function isCommonIndex({ replica }: GatewayMachine, scope: ReadScope, index: number): boolean {
  return (
    !isOfEveryGateway(scope) &&
    zonesInScope(replica.zones, scope).length === 1 &&
    !isFreshIndex(BigInt(index)) &&
    replica.isUnambiguous(index)
  );
}
