import { plural, shownKey } from '../../compat/text/format.ts';
import type { Site as FarSite } from '../assess/model.ts';
import { distancesOf, networkForms, siteMs } from '../consul/cluster/distances.ts';
import type { Api } from '../../compat/client/api.ts';
import type { Site } from '../swap/server/site.ts';

/** Hosts that are near each other, and far from all of Consul's servers. Undefined: Consul has no coordinates to tell. */
export async function readFarSites(
  consul: Api,
  datacenter: string,
  { servers }: Site,
): Promise<readonly FarSite[] | undefined> {
  // With `disable_coordinates` Consul responds with 401.
  const nodes = await consul
    .checked('/v1/coordinate/nodes', networkForms['/v1/coordinate/nodes'])
    .catch(() => []);
  const { leader, sites } = distancesOf({
    datacenter,
    nodes,
    datacenters: [],
    // Not from the catalog: `migrate finish` would find that request in Consul's metrics, and wait ten minutes for its client.
    servers: servers.map(({ name, address }) => ({ Node: name, Address: address, ServicePort: 0 })),
    leader: `${servers.at(-1)?.address}:0`,
  });
  if (leader === null) return undefined;
  return sites.filter((each) => each.servers === 0 && each.toLeaderMs > siteMs);
}

export const unknownDistances =
  'Consul has no coordinates of its nodes, so it is not known whether hosts are far from the servers. After the swap of the hosts, "grapevine status" says so.';

export function siteText({ around, nodes, toLeaderMs }: FarSite): string {
  return `${plural(nodes, 'host')} around ${shownKey(around)}, ${Math.round(toLeaderMs)} ms from Consul's leader`;
}
