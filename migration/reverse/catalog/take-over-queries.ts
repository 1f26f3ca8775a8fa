import { Kind } from '../../../src/state/kinds.ts';
import { readSourceQueries } from '../../consul/read/read-queries.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { Consul } from '../../consul/consul.ts';

/**
 * Imports Consul's prepared queries after the catalog's cutover, if the gateways never had any. That is so in the data of an
 * old release, which did not replicate queries.
 */
export async function takeOverQueries(gateway: GatewayPort, consul: Consul): Promise<void> {
  if (gateway.view.tableIndex(Kind.preparedQuery) > 0) return;
  const { queries } = await readSourceQueries(consul);
  for (const { value: query } of queries) {
    const outcome = await gateway.propose({ kind: 'prepared-query-put', query, isNew: true });
    if (outcome.kind === 'refused')
      gateway.log.warn(
        { name: query.name, why: outcome.message },
        'a prepared query of Consul was not imported: create it again',
      );
  }
}
