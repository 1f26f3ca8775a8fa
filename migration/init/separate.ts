import { shellWord } from '../../compat/text/format.ts';
import { addRegionSteps } from './far-hosts.ts';
import {
  certificateKeys,
  dnsTokenStep,
  gatewayFile,
  pathOf,
  startSteps,
  urlOf,
  type GatewayBasis,
  type Region,
} from './new-gateways.ts';
import { hclList, ownFileCommand, cutoverStep, hostSteps, zonesStep, type Basis, type Way } from './way.ts';

export interface SeparateBasis extends Basis, GatewayBasis {
  /** The first one founds the datacenter. */
  readonly regions: readonly Region[];
  readonly sources: readonly string[];
  /** The name in the certificates of Consul's servers. Undefined: they have their addresses. */
  readonly serverName: string | undefined;
  /** The gateways of the federation's other datacenters. */
  readonly abroad: readonly string[];
}

/** A host takes at most 64 gateways from its file, and learns the others. */
const seedsMax = 64;

/** A migration to gateways on machines of their own. */
export function separate(basis: SeparateBasis): Way {
  const { site, regions, token, sources, serverName, farPlaces } = basis;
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
  const grapevine = (words: string): string =>
    `grapevine ${words} -http-addr=${urlOf(basis, addresses[0] ?? '')}`;
  const from =
    token === ''
      ? ''
      : ` -from=${sources[0]}${serverName ? ` -from-tls-server-name=${shellWord(serverName)}` : ''}`;
  const steps = [
    ...startSteps(basis, addresses),
    ...(token === '' ? [] : [dnsTokenStep(basis, addresses)]),
    {
      text: 'Read the plan. Then point load balancers, name servers, monitors and backup jobs at the gateways.',
      commands: [grapevine('migrate plan')],
    },
    ...hostSteps(site, grapevine, (address) => [ownFileCommand(address, hostsFile)]),
    cutoverStep(grapevine),
    { text: 'When you no longer need a rollback, finish.', commands: [grapevine(`migrate finish${from}`)] },
    // Nothing tells which place a named region is in. If one is left without gateways, `status` names its hosts.
    ...(regions.length > 1 ? [zonesStep(grapevine)] : addRegionSteps(farPlaces, grapevine)),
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
