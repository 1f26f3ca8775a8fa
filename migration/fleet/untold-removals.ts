import type { CatalogReverseReplication } from '../reverse/catalog/catalog-reverse-replication.ts';
import type { Copier, Phases } from '../ports/parts.ts';
import type { Peers } from './peers.ts';

/** How far the clocks of two gateways may be apart, microseconds. The value is an estimate, far above what they are. */
const skewUs = 60_000_000;

/**
 * After the catalog's cutover, tombstones are the only record of deregistrations that Consul still needs. Any gateway may be the
 * next copier, so all gateways keep those tombstones, however long Consul is down.
 *
 * Returns the index from which tombstones are needed, or undefined if none is.
 */
export function untoldRemovalsFrom(
  { phases, copier }: { readonly phases: Phases; readonly copier: Copier },
  peers: Peers,
  exported: Pick<CatalogReverseReplication, 'toldThrough'> | undefined,
): number | undefined {
  if (phases.catalog?.phase !== 'cutover') return undefined;
  if (copier.isThisGateway) return exported?.toldThrough ?? 0;
  const facts = peers.list().find(({ member }) => member.nodeName === copier.nodeName)?.facts;
  return facts === undefined ? 0 : Math.max(0, facts.catalogTold - skewUs);
}
