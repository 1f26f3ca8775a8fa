import { attachedHealth } from '../../src/state/catalog/attached-nodes.ts';
import { catalogKey } from '../../src/state/catalog/key.ts';
import type { RowView } from '../../src/state/store.ts';
import type { FleetPort } from './fleet-port.ts';

/** How far a node's region is: 0 for this gateway's, 1 for the nearest other, and so on. Undefined: it has no known region. */
export type RegionDistance = (node: string) => number | undefined;

/** Results are reused for this long, since each DNS question needs those of all instances. */
const keptMs = 1000;

/** A host is in the region of the gateway that it is attached to. External nodes have none. */
export function regionDistances(
  fleet: Pick<FleetPort, 'members' | 'self' | 'writer'>,
  view: RowView,
  monoMs: () => number,
): RegionDistance {
  let atMs = -Infinity;
  let regions: readonly string[] = [];
  let byNode = new Map<string, number | undefined>();
  return (node) => {
    if (monoMs() - atMs >= keptMs) {
      atMs = monoMs();
      const members = fleet
        .members('lan')
        .filter(({ state }) => state !== 'left')
        .toSorted((a, b) => (a.rttMs ?? 1e9) - (b.rttMs ?? 1e9));
      regions = [...new Set([fleet.self('lan'), ...members].map(({ facts }) => facts.region))];
      byNode = new Map(members.map(({ facts }) => [catalogKey(facts.name), regions.indexOf(facts.region)]));
    }
    const key = catalogKey(node);
    if (!byNode.has(key)) {
      const health = attachedHealth(view, key);
      const distance = regions.indexOf((health && fleet.writer(health.origin)?.region) ?? '');
      byNode.set(key, distance < 0 ? undefined : distance);
    }
    return byNode.get(key);
  };
}
