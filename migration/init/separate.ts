import { shellWord } from '../../compat/text/format.ts';
import {
  certificateKeys,
  dnsTokenStep,
  gatewayFile,
  pathOf,
  startSteps,
  urlOf,
  type GatewayBasis,
} from './new-gateways.ts';
import { addRegionSteps, hclList, hostSteps, type Basis, type Region, type Step, type Way } from './way.ts';

export interface SeparateBasis extends Basis, GatewayBasis {
  /** The first one founds the datacenter. */
  readonly regions: readonly Region[];
  readonly sources: readonly string[];
  /** The name in the certificates of Consul's servers. Undefined: they have their addresses. */
  readonly serverName: string | undefined;
  /** The gateways of the federation's other datacenters. */
  readonly abroad: readonly string[];
  /** The operator's flags for the token, the CA and a client certificate. They apply to the gateways as they did to Consul. */
  readonly flags: readonly string[];
}

/** A host takes at most 64 gateways from its file, and learns the others. */
const seedsMax = 64;

/** A migration to gateways on machines of their own. */
export function separate(basis: SeparateBasis): Way {
  const { site, regions, token, sources, serverName, farSites } = basis;
  const addresses = regions.flatMap((region) => region.addresses);
  const hostsFile = pathOf(basis, 'hosts.hcl');
  const files = new Map<string, readonly string[]>();
  for (const region of regions) {
    for (const address of region.addresses)
      files.set(
        pathOf(basis, `${address}.hcl`),
        gatewayFile(basis, region, address, token !== '', settingsOf(basis, region)),
      );
  }
  files.set(hostsFile, [
    '# /etc/grapevine-agent.hcl on all hosts. Each finds its nearest region.',
    `grapevine { gateways = ${hclList(addresses.slice(0, seedsMax).map((address) => urlOf(basis, address)))} }`,
  ]);
  const fleet = {
    datacenter: basis.datacenter,
    flags: [shellWord(`-http-addr=${urlOf(basis, addresses[0] ?? '')}`), ...basis.flags],
  };
  const from = [`-from=${sources[0]}`, ...(serverName ? [`-from-tls-server-name=${serverName}`] : [])];
  const { servers, hosts } = site;
  const steps: readonly Step[] = [
    ...startSteps(basis, fleet, addresses),
    ...(token === '' ? [] : [dnsTokenStep(basis, fleet, addresses)]),
    { kind: 'read-plan', fleet },
    ...hostSteps(fleet, site, hostsFile),
    { kind: 'cut-over', fleet },
    {
      kind: 'finish',
      fleet,
      datacenterRole: 'only',
      from: token === '' ? [] : from.map(shellWord),
      servers,
      hosts,
    },
    // Nothing tells which place a named region is in. If one is left without gateways, `status` names its hosts.
    ...(regions.length > 1 ? [{ kind: 'move-zones', fleet } as const] : addRegionSteps(fleet, farSites)),
  ];
  return { files, steps };
}

function settingsOf(
  { regions, token, sources, serverName, departures, abroad }: SeparateBasis,
  region: Region,
): object {
  return {
    bootstrap_expect: region === regions[0] ? region.addresses.length : undefined,
    retry_join: regions.flatMap(({ addresses }) => addresses),
    retry_join_wan: abroad,
    'grapevine.regional': true,
    // These zones make the groups. They also serve keys that have a region's name.
    'grapevine.zones': (regions.length > 1 ? regions : []).map(({ name, addresses }) => ({
      prefix: `${name}/`,
      region: name,
      group: addresses.length > 1,
    })),
    'migration.source': sources,
    ...(sources[0]?.startsWith('https:') && {
      'migration.ca_file': 'tls/ca.pem',
      'migration.tls_server_name': serverName,
    }),
    ...(departures.some(({ key }) => key === 'tls.https.verify_incoming') && certificateKeys('migration')),
    'migration.token': token || undefined,
  };
}
