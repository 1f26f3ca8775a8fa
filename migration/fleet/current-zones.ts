import { topic } from '../../src/state/topics.ts';
import { readGrants, Zones } from '../../src/state/zones/zones.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';

/** The zones as this replica has them now; read again when one of them changed. */
export function currentZones(gateway: GatewayPort): () => Zones {
  let zones: Zones | undefined;
  gateway.onCommit((touched) => {
    if (touched.has(topic.zones)) zones = undefined;
  });
  return () => (zones ??= new Zones(readGrants(gateway.view)));
}
