import { getNodeById, nodeValue } from '../../../src/state/catalog/catalog.ts';
import { readGrants, Zones } from '../../../src/state/zones/zones.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { actsFor } from '../../ports/leadership.ts';
import type { Consul } from '../../consul/consul.ts';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';

/**
 * Makes Consul refuse transactions that earlier owners of this gateway's zones have sent and that have not arrived yet. Such a
 * transaction would look like a write that bypassed the gateways. Each one checks the index of its sender's progress key, so this
 * function raises that index. For a group it does so for every server, since any of them may have been the leader.
 * @throws Error when Consul does not respond
 */
export async function stopEarlierOwners(gateway: GatewayPort, consul: Consul, prefix: string): Promise<void> {
  const { view, nodeName } = gateway;
  const own = new Zones(readGrants(view))
    .under(prefix)
    .filter(({ value }) => actsFor(gateway, value.ownerId));
  const earlier = new Set<string>();
  for (const { chain } of own) {
    for (const { ownerId, lent } of chain) {
      if (lent === true) break;
      const node = getNodeById(view, ownerId);
      const names = gateway.serversOf?.(ownerId) ?? (node === undefined ? [] : [nodeValue(node).node]);
      for (const name of names) if (name !== nodeName) earlier.add(gatewayKey.progress(name, prefix));
    }
  }
  const raise = async (key: string): Promise<void> => {
    const progress = await consul.readText(key);
    // The value stays, because its writer may still need it to find out whether a transaction was applied. Consul raises no index
    // unless something changes, so the flags change. If the write fails, the index has just risen anyway.
    await consul.setText(progress, { flags: BigInt(progress.index) });
  };
  await Promise.all([...earlier].map(raise));
}
