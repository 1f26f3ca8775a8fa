import { join } from 'node:path';
import { joinHostPort } from '../../compat/config/ip-address.ts';
import { hostPortOffset } from '../../compat/config/resolve-host-listener.ts';
import { shellWord } from '../../compat/text/format.ts';
import { apiPortsOf, hclOf, settingsBlock, type Departure } from '../consul/rules/agent-settings.ts';
import { asRoot, installCommand, type Basis, type Step } from './way.ts';

// Gateways on machines of their own: their files, and the steps that start them.

export interface Region {
  readonly name: string;
  readonly addresses: readonly string[];
}

/** `fields` and `departures` are those of a server of Consul, or of a gateway. */
export interface GatewayBasis extends Pick<Basis, 'datacenter' | 'fields' | 'directory' | 'gossipKey'> {
  readonly departures: readonly Departure[];
  /** Set if the gateway that was asked has the listener for hosts. */
  readonly hostListener?: { readonly requires: string; readonly hasTls: boolean } | undefined;
}

export function pathOf({ directory, datacenter }: GatewayBasis, name: string): string {
  return join(directory, datacenter, name);
}

/** Those that Consul's servers offer to other machines, and HTTPS where hosts insist on TLS. */
function portsOf(basis: GatewayBasis): Readonly<Record<'http' | 'https', number>> {
  const { fields } = basis;
  if (hasLocalApi(basis)) return { http: Number(fields('HTTPPort')), https: Number(fields('HTTPSPort')) };
  const port = (scheme: string): number =>
    Number(
      apiPortsOf(fields)
        .find((each) => each.startsWith(`${scheme}:`))
        ?.split(':')[1] ?? -1,
    );
  const needsTls = fields('TLS.InternalRPC.VerifyOutgoing', 'VerifyOutgoing') === true;
  return { http: port('http'), https: needsTls && port('https') < 0 ? 8501 : port('https') };
}

/** A fleet whose hosts use the listener may offer its API to no other machine. */
export const hasLocalApi = ({ fields, hostListener }: GatewayBasis): boolean =>
  hostListener !== undefined && apiPortsOf(fields).length === 0;

const hasTls = (basis: GatewayBasis): boolean =>
  portsOf(basis).https > 0 || basis.hostListener?.hasTls === true;

export function urlOf(basis: GatewayBasis, address: string): string {
  const { http, https } = portsOf(basis);
  return https > 0 ? `https://${joinHostPort(address, https)}` : `http://${joinHostPort(address, http)}`;
}

/** The keys of a block that names this gateway's certificate. */
export const certificateKeys = (block: string): object => ({
  [`${block}.cert_file`]: 'tls/server.pem',
  [`${block}.key_file`]: 'tls/server-key.pem',
});

/** With the settings of deploy/fleet and of the server that was asked. No token of that server is copied. `more`: by dotted keys. */
export function gatewayFile(
  basis: GatewayBasis,
  region: Region,
  address: string,
  hasAcls: boolean,
  more: object,
): readonly string[] {
  const { fields, departures, hostListener } = basis;
  const ports = portsOf(basis);
  const settings: Record<string, unknown> = {
    server: true,
    datacenter: basis.datacenter,
    primary_datacenter: fields('PrimaryDatacenter') || undefined,
    data_dir: '/var/lib/grapevine',
    bind_addr: address,
    client_addr: hasLocalApi(basis) ? '127.0.0.1' : address,
    retry_interval: '2s',
    encrypt: basis.gossipKey,
    'grapevine.region': region.name,
    ...more,
    'ports.http': ports.http,
    'ports.https': ports.https,
    ...(hostListener && {
      'grapevine.listen_for_hosts': true,
      'tls.internal_rpc.verify_incoming': hostListener.requires !== 'nothing' || undefined,
      'auto_encrypt.allow_tls': hostListener.requires === 'token' || undefined,
    }),
    ...(hasTls(basis) && { 'tls.defaults.ca_file': 'tls/ca.pem', ...certificateKeys('tls.defaults') }),
    ...(hasAcls && {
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
    .map(([key, value]) => ({ key, value: hclOf(value) }));
  return [
    `# /etc/grapevine.d/gateway.hcl on ${address}. It has secrets.`,
    ...settingsBlock([...own, ...departures]),
  ];
}

/** `otherPorts`: those on which the present gateways gossip. */
export function startSteps(
  basis: GatewayBasis,
  addresses: readonly string[],
  otherPorts: readonly number[] = [],
  grapevine = (words: string): string => `grapevine ${words}`,
): readonly Step[] {
  const { http, https } = portsOf(basis);
  const ports = [...new Set([8301, 8302, ...otherPorts])].toSorted((a, b) => a - b).join(', ');
  const hostPort = basis.hostListener ? 8300 + hostPortOffset : https > 0 ? https : http;
  return [
    ...(hasTls(basis) ? [certificateStep(basis, addresses)] : []),
    {
      text: `Start the gateways. All gateways must reach each other on the ports ${ports}, by TCP and UDP. Hosts must reach them on port ${hostPort}.`,
      commands: addresses.flatMap((address) => [
        installCommand(address, 'grapevine', pathOf(basis, `${address}.hcl`), '/etc/grapevine.d/gateway.hcl'),
        asRoot(address, 'systemctl enable --now grapevine'),
      ]),
    },
    {
      text: 'Wait until each gateway has joined, and serves. Until then the command prints why it does not.',
      commands: addresses.map((address) =>
        hasLocalApi(basis)
          ? `until ${grapevine('members')} | grep -F ${shellWord(` ${joinHostPort(address, 8301)} `)} | grep alive; do sleep 2; done`
          : `until grapevine catalog services -http-addr=${urlOf(basis, address)} >/dev/null; do sleep 2; done`,
      ),
    },
  ];
}

export function dnsTokenStep(basis: GatewayBasis, addresses: readonly string[]): Step {
  return {
    text: "Give DNS a token of your choice. These gateways get no default token, so clients that relied on that of Consul's servers need their own.",
    commands: addresses.map(
      (address) => `grapevine acl set-agent-token -http-addr=${urlOf(basis, address)} dns "$DNS_TOKEN"`,
    ),
  };
}

function certificateStep({ datacenter, fields }: GatewayBasis, addresses: readonly string[]): Step {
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
