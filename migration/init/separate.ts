import { join } from 'node:path';
import { joinHostPort } from '../../compat/config/ip-address.ts';
import { shellWord } from '../../compat/text/format.ts';
import { apiPortsOf, settingsBlock, type Departure } from '../consul/rules/agent-settings.ts';
import { asRoot, hclList, installCommand, migrationSteps, type Basis, type Step, type Way } from './way.ts';

export interface Region {
  readonly name: string;
  readonly addresses: readonly string[];
}

export interface SeparateBasis extends Basis {
  /** The first one founds the datacenter. */
  readonly regions: readonly Region[];
  readonly sources: readonly string[];
  /** The name in the certificates of Consul's servers. Undefined: they have their addresses. */
  readonly serverName: string | undefined;
  readonly departures: readonly Departure[];
  /** The gateways of the federation's other datacenters. */
  readonly abroad: readonly string[];
}

/** Gateways on machines of their own, with the settings of deploy/fleet and of Consul's servers. No token of a server is copied. */
export function separate(basis: SeparateBasis): Way {
  const { site, regions, token, sources, serverName } = basis;
  const addresses = regions.flatMap((region) => region.addresses);
  const [first = { name: '', addresses: [] }] = regions;
  const files = new Map<string, readonly string[]>();
  for (const region of regions) {
    for (const address of region.addresses)
      files.set(pathOf(basis, `${address}.hcl`), serverFile(basis, region, address));
    files.set(pathOf(basis, `hosts-${region.name}.hcl`), [
      `# /etc/grapevine-agent.hcl on the hosts in ${region.name}.`,
      `grapevine { gateways = ${hclList(region.addresses.map((address) => urlOf(basis, address)))} }`,
    ]);
  }
  const at = (address: string) => (words: string) => `grapevine ${words} -http-addr=${urlOf(basis, address)}`;
  const grapevine = at(first.addresses[0] ?? '');
  const from =
    token === ''
      ? ''
      : ` -from=${sources[0]}${serverName ? ` -from-tls-server-name=${shellWord(serverName)}` : ''}`;
  const steps = [
    ...(portsOf(basis).https > 0 ? [certificateStep(basis, addresses)] : []),
    {
      text: 'Start the gateways. They must reach each other on the ports 8301 and 8302, by TCP and UDP.',
      commands: addresses.flatMap((address) => [
        installCommand(address, 'grapevine', pathOf(basis, `${address}.hcl`), '/etc/grapevine.d/gateway.hcl'),
        asRoot(address, 'systemctl enable --now grapevine'),
      ]),
    },
    token !== '' && {
      text: "Give DNS a token of your choice. The gateways get no default token, so clients that relied on that of Consul's servers need their own.",
      commands: addresses.map((address) => `${at(address)('acl set-agent-token')} dns "$DNS_TOKEN"`),
    },
    {
      text:
        'Read the plan. Then point load balancers, name servers, monitors and backup jobs at the gateways.' +
        (regions.length > 1
          ? ` Below, a host outside ${first.name} takes the file hosts-REGION.hcl of its own region.`
          : ''),
      commands: [grapevine('migrate plan')],
    },
    ...migrationSteps(site, grapevine, (address) => [
      installCommand(address, 'consul', pathOf(basis, `hosts-${first.name}.hcl`), '/etc/grapevine-agent.hcl'),
    ]),
    { text: 'When you no longer need a rollback, finish.', commands: [grapevine(`migrate finish${from}`)] },
  ].filter((step) => step !== false);
  return { files, steps };
}

function pathOf({ directory, datacenter }: Basis, name: string): string {
  return join(directory, datacenter, name);
}

/** Those that Consul's servers offer to other machines, and HTTPS where hosts insist on TLS. */
function portsOf({ fields }: Basis): Readonly<Record<'http' | 'https', number>> {
  const port = (scheme: string): number =>
    Number(
      apiPortsOf(fields)
        .find((each) => each.startsWith(`${scheme}:`))
        ?.split(':')[1] ?? -1,
    );
  const hasTls = fields('TLS.InternalRPC.VerifyOutgoing', 'VerifyOutgoing') === true;
  return { http: port('http'), https: hasTls && port('https') < 0 ? 8501 : port('https') };
}

function urlOf(basis: Basis, address: string): string {
  const { http, https } = portsOf(basis);
  return https > 0 ? `https://${joinHostPort(address, https)}` : `http://${joinHostPort(address, http)}`;
}

function serverFile(basis: SeparateBasis, region: Region, address: string): readonly string[] {
  const { regions, fields, token, sources, departures } = basis;
  const ports = portsOf(basis);
  const certificate = (block: string): object => ({
    [`${block}.cert_file`]: 'tls/server.pem',
    [`${block}.key_file`]: 'tls/server-key.pem',
  });
  const settings: Record<string, unknown> = {
    server: true,
    datacenter: basis.datacenter,
    primary_datacenter: fields('PrimaryDatacenter') || undefined,
    data_dir: '/var/lib/grapevine',
    bind_addr: address,
    client_addr: address,
    bootstrap_expect: region === regions[0] ? region.addresses.length : undefined,
    retry_join: regions.flatMap(({ addresses }) => addresses),
    retry_join_wan: basis.abroad,
    retry_interval: '2s',
    encrypt: basis.gossipKey,
    'grapevine.region': region.name,
    'grapevine.regional': regions.length > 1 || undefined,
    'ports.http': ports.http,
    'ports.https': ports.https,
    ...(ports.https > 0 && { 'tls.defaults.ca_file': 'tls/ca.pem', ...certificate('tls.defaults') }),
    'migration.source': sources,
    ...(sources[0]?.startsWith('https:') && {
      'migration.ca_file': 'tls/ca.pem',
      'migration.tls_server_name': basis.serverName,
    }),
    ...(departures.some(({ key }) => key === 'tls.https.verify_incoming') && certificate('migration')),
    ...(token !== '' && {
      'migration.token': token,
      'acl.enabled': true,
      'acl.default_policy': fields('ACLDefaultPolicy'),
      'acl.enable_token_persistence': true,
    }),
    // All clients behind a load balancer have its address.
    'limits.http_max_conns_per_client': 5000,
    'telemetry.prometheus_retention_time': '60s',
  };
  const own = Object.entries(settings)
    .filter(([key, value]) => value !== undefined && !departures.some((each) => each.key === key))
    .map(([key, value]) => ({ key, value: JSON.stringify(value) }));
  const zones = (regions.length > 1 ? regions : []).map(
    ({ name, addresses }) => `{ prefix = "${name}/", region = "${name}", group = ${addresses.length > 1} }`,
  );
  return [
    `# /etc/grapevine.d/gateway.hcl on ${address}. It has secrets. Of several regions, each writes the keys below its name (docs/zones.md).`,
    ...settingsBlock([...own, { key: 'grapevine.zones', value: `[${zones.join(', ')}]` }, ...departures]),
  ];
}

function certificateStep({ datacenter, fields }: Basis, addresses: readonly string[]): Step {
  const domain = String(fields('DNSDomain')).replace(/\.$/, '');
  const [authority, made] = [`${domain}-agent-ca`, `${datacenter}-server-${domain}-0`];
  return {
    text: `Make the certificates with Consul's CA, which the hosts trust. Put ${authority}.pem and ${authority}-key.pem into the current directory first.`,
    commands: addresses.flatMap((address) => {
      const [place, signer] = [`tls-${address}`, `-ca=../${authority}.pem -key=../${authority}-key.pem`];
      const files = {
        'ca.pem': `${authority}.pem`,
        'server.pem': `${place}/${made}.pem`,
        'server-key.pem': `${place}/${made}-key.pem`,
      };
      return [
        `(mkdir ${place} && cd ${place} && grapevine tls cert create -server -dc=${datacenter} -domain=${shellWord(domain)} ${signer} -additional-ipaddress=${address})`,
        ...Object.entries(files).map(([name, from]) =>
          installCommand(address, 'grapevine', from, `/etc/grapevine.d/tls/${name}`),
        ),
      ];
    }),
  };
}
