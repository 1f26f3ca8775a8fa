import { addRegionCommand } from '../../compat/incident/clients/cut-text.ts';
import { plural, shownKey } from '../../compat/text/format.ts';
import type { Site as Place } from '../assess/model.ts';
import { distancesOf, networkForms, siteMs } from '../consul/cluster/distances.ts';
import type { Api } from '../../compat/client/api.ts';
import type { Step } from './way.ts';

/** Hosts that are near each other, and far from all of Consul's servers. Undefined: Consul has no coordinates to tell. */
export async function readFarPlaces(consul: Api, datacenter: string): Promise<readonly Place[] | undefined> {
  // With `disable_coordinates` Consul responds with 401.
  const nodes = await consul
    .checked('/v1/coordinate/nodes', networkForms['/v1/coordinate/nodes'])
    .catch(() => []);
  const { leader, sites } = distancesOf({
    datacenter,
    nodes,
    datacenters: [],
    servers: await consul.checked('/v1/catalog/service/consul', networkForms['/v1/catalog/service/consul']),
    leader: await consul.checked('/v1/status/leader', networkForms['/v1/status/leader']),
  });
  if (leader === null) return undefined;
  return sites.filter(({ servers, toLeaderMs }) => servers === 0 && toLeaderMs > siteMs);
}

export const unknownDistances =
  'Consul has no coordinates of its nodes, so it is not known whether hosts are far from the servers. After the swap of the hosts, "grapevine status" says so.';

export function placeText({ around, nodes, toLeaderMs }: Place): string {
  return `${plural(nodes, 'host')} around ${shownKey(around)}, ${Math.round(toLeaderMs)} ms from Consul's leader`;
}

/** The last step of a site whose hosts have no gateways near them. `grapevine`: makes a command for the gateways. */
export function addRegionSteps(
  places: readonly Place[],
  grapevine: (words: string) => string,
): readonly Step[] {
  if (places.length === 0) return [];
  return [
    {
      text:
        `These hosts still depend on the gateways of another region: ${places.map(placeText).join('; ')}. ` +
        'Give each such place three new machines, and fill in a name and their addresses. The command prints the remaining steps.',
      commands: places.map(() => grapevine(addRegionCommand.replace('grapevine ', ''))),
    },
  ];
}
