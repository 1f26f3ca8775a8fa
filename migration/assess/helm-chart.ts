import { plural } from '../../compat/text/format.ts';
import type { Consul } from '../consul/consul.ts';
import { readHelmNodes } from '../consul/read/inventory.ts';

/** What a migration leaves behind of Consul's Helm chart. */
export async function helmChartLines(consul: Consul): Promise<readonly string[]> {
  const { clients, synced } = await readHelmNodes(consul);
  return [
    clients.length > 0 &&
      `Consul's Helm chart runs the client agent on ${plural(clients.length, 'node')}, such as ${JSON.stringify(clients[0])}. With ACLs, a new ` +
        'client pod logs in by gRPC, which the gateways do not serve: give the clients a token before "migrate finish" (docs/containers.md)',
    synced.length > 0 &&
      `the catalog sync of Consul's Helm chart registers services on ${JSON.stringify(synced[0])}. It needs gRPC, which the gateways ` +
        'do not serve: register those services in another way before "migrate finish"',
  ].filter((line) => line !== false);
}
