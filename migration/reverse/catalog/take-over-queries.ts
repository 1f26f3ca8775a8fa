import { Kind } from '../../../src/state/kinds.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { SourceAsker } from '../../consul/proxy/source-proxy.ts';
import { readSourceQueries } from '../../consul/read/read-queries.ts';

/**
 * Brings Consul's prepared queries here after the catalog's cutover, if there never was one here: a gateway of an earlier
 * release left them there.
 */
export async function takeOverQueries(
  { gateway, settings }: Pick<PartContext, 'gateway' | 'settings'>,
  source: SourceAsker,
): Promise<void> {
  if (gateway.view.tableIndex(Kind.preparedQuery) > 0) return;
  const { queries } = await readSourceQueries(source, settings.source?.token ?? '');
  for (const { value: query } of queries) {
    await gateway.propose({ kind: 'prepared-query-put', query, isNew: true });
  }
}
