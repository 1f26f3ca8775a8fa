import { Kind } from '../../../src/state/kinds.ts';
import { readSourceQueries } from '../../consul/read/read-queries.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { Consul } from '../../consul/consul.ts';

/**
 * Brings Consul's prepared queries here after the catalog's cutover, if there never was one here: a gateway of an earlier
 * release left them there.
 */
export async function takeOverQueries(gateway: GatewayPort, consul: Consul): Promise<void> {
  if (gateway.view.tableIndex(Kind.preparedQuery) > 0) return;
  const { queries } = await readSourceQueries(consul);
  for (const { value: query } of queries) {
    await gateway.propose({ kind: 'prepared-query-put', query, isNew: true });
  }
}
