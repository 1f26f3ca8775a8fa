import { rehearsalPrefix } from '../../../src/state/migration/phases.ts';

/** Below this prefix gateways keep keys of their own at Consul. They are not copied, and not compared. */
export const gatewayKeys = '_gw/';

/** All keys that gateways use at Consul. docs/development/ARCHITECTURE.md says who writes each of them, and why. */
export const gatewayKey = {
  /** Is never written. Consul responds to a read of it with the index of all keys. */
  absent: `${gatewayKeys}absent`,
  term: (prefix: string) => `${gatewayKeys}term/${prefix}`,
  owner: (prefix: string) => `${gatewayKeys}owner/${prefix}`,
  mark: (nodeName: string) => `${gatewayKeys}mark/${nodeName}`,
  copied: (prefixHash: string) => `${gatewayKeys}copied/${prefixHash}`,
  checkpoint: (nodeName: string, name: string) => `${gatewayKeys}checkpoint/${nodeName}/${name}`,
  progress: (nodeName: string, prefix: string) => `${gatewayKeys}progress/${nodeName}/${prefix}`,
  replicated: (prefixHash: string, nodeName: string) => `${gatewayKeys}replicated/${prefixHash}/${nodeName}`,
  contested: (keyHash: string) => `${gatewayKeys}contested/${keyHash}`,
  gossipKey: `${gatewayKeys}gossip-key`,
  started: (wanName: string) => `${gatewayKeys}started/${wanName}`,
  probe: (nodeId: string) => `${gatewayKeys}probe/${nodeId}`,
} as const;

/** Whether a key is one of the gateways' own at Consul. Those of a rehearsal are copied and compared as clients' keys are. */
export function isGatewayKey(key: string): boolean {
  return key.startsWith(gatewayKeys) && !key.startsWith(rehearsalPrefix);
}
