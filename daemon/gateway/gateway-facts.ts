import { autopilotOf } from '../../compat/wire/autopilot.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { GatewayFacts } from '../../compat/routes/context.ts';

/** What responses show of this gateway, by its configuration. */
export function gatewayFacts(current: () => AgentConfig, nodeId: string, version: string): GatewayFacts {
  const config = current();
  return {
    nodeName: config.nodeName,
    nodeId,
    datacenter: config.datacenter,
    primaryDatacenter: config.primaryDatacenter,
    address: config.advertiseAddr,
    // A reload may change it.
    get nodeMeta() {
      return current().nodeMeta;
    },
    taggedAddresses: config.taggedAddresses,
    locality: config.locality,
    autopilot: autopilotOf(config.given.autopilot),
    version,
    sharesNode: config.loadOptions.swappedServer !== undefined,
    serverPort: config.ports.server,
  };
}
