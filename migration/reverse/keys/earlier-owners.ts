import { getNodeById, nodeValue } from '../../../src/state/catalog/catalog.ts';
import { readGrants, Zones } from '../../../src/state/zones/zones.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { actsFor } from '../../ports/leadership.ts';
import type { SourceAsker } from '../../consul/proxy/source-proxy.ts';
import { readKey } from '../../consul/read/read-key.ts';
import { progressKey, writeProgress } from './source-writes.ts';

/**
 * Makes Consul refuse what earlier owners of this gateway's zones below a prefix have sent and it has not got yet. Such a
 * transaction would look like a write past the gateways. Each checks the index of its sender's progress key, so this raises it.
 * Any server of a group may have been its leader.
 * @throws Error when Consul cannot be asked
 */
export async function stopEarlierOwners(
  gateway: GatewayPort,
  source: SourceAsker,
  token: string,
  prefix: string,
): Promise<void> {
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
      for (const name of names) if (name !== nodeName) earlier.add(progressKey(name, prefix));
    }
  }
  const raise = async (key: string): Promise<void> => {
    const held = await readKey(source, token, key);
    if (held.kind === 'trouble') throw new Error(held.why);
    const index = held.kind === 'entry' ? held.entry.modifyIndex : 0;
    // The value stays: its writer may still have to find out by it whether a transaction was done. Consul raises no index
    // unless something changes, so the flags do. Where the write fails, the index has just risen anyway.
    const id = held.kind === 'entry' ? Buffer.from(held.entry.value).toString() : '';
    await writeProgress(source, token, { key, index, id }, BigInt(index));
  };
  await Promise.all([...earlier].map(raise));
}
