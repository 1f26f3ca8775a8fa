import { rehearsalPrefix } from '../../../src/state/migration/phases.ts';

/** Below this prefix gateways keep keys of their own at Consul. They are not copied, and not compared. */
export const gatewayKeys = '_gw/';

/** Whether a key is one of the gateways' own at Consul. Those of a rehearsal are copied and compared as clients' keys are. */
export function isGatewayKey(key: string): boolean {
  return key.startsWith(gatewayKeys) && !key.startsWith(rehearsalPrefix);
}
