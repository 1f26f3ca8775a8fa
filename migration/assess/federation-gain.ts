import { siteMs } from '../consul/cluster/distances.ts';
import type { Distances } from './model.ts';

/** What the datacenter gains as a part of a federation, a sentence each. Empty if no other datacenter is far away. */
export function federationGain({ datacenters }: Distances): readonly string[] {
  const remote = datacenters.filter(({ roundTripMs }) => roundTripMs > siteMs).map(({ name }) => name);
  if (remote.length === 0) return [];
  return [
    `Reads of ${remote.join(', ')} cross a WAN, and fail while it is down. Gateways can keep copies of their services and ` +
      'shared keys, and serve discovery, DNS and stale reads locally, also while the WAN is down.',
    'Writes and default reads of keys with ?dc= would still cross the WAN, and datacenters are not merged. Assess and ' +
      'migrate each datacenter.',
  ];
}
