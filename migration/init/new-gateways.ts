import { join } from 'node:path';
import { hostPortOffset } from '../../compat/config/resolve-host-listener.ts';
import {
  apiPortsOf,
  hclOf,
  listensEverywhere,
  settingsBlock,
  type Departure,
} from '../consul/rules/agent-settings.ts';
import type { Basis, Fleet, NewGateway, Region, Step } from './way.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

// Gateways on machines of their own: their files, and the steps that start them.

/** `fields` and `departures` are those of a server of Consul, or of a gateway. */
export interface GatewayBasis extends Pick<Basis, 'datacenter' | 'fields' | 'directory' | 'gossipKey'> {
  readonly departures: readonly Departure[];
  /** Set if the gateway that was asked has the listener for hosts. */
  readonly hostListener?: { readonly requires: string; readonly hasTls: boolean } | undefined;
}

export function pathOf({ directory, datacenter }: GatewayBasis, name: string): string {
  return join(directory, datacenter, name);
}

/** The ports that Consul's servers offer to other machines, and HTTPS where hosts insist on TLS. */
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

/**
 * A gateway's configuration file, with the settings of deploy/fleet and of the server that was asked. No token of that server is copied.
 * `more`: further settings, by dotted keys.
 */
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
    // Commands and health checks on the gateway's own machine ask localhost.
    client_addr: hasLocalApi(basis)
      ? '127.0.0.1'
      : listensEverywhere(fields)
        ? `${address} 127.0.0.1`
        : address,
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

/** `otherPorts`: the ports on which the present gateways gossip. */
export function startSteps(
  basis: GatewayBasis,
  fleet: Fleet,
  addresses: readonly string[],
  otherPorts: readonly number[] = [],
): readonly Step[] {
  const { http, https } = portsOf(basis);
  const gossipPorts = [...new Set([8301, 8302, ...otherPorts])].toSorted((a, b) => a - b).join(', ');
  const hostPort = basis.hostListener ? 8300 + hostPortOffset : https > 0 ? https : http;
  const gateways = newGateways(basis, addresses);
  const domain = String(basis.fields('DNSDomain')).replace(/\.$/, '');
  return [
    ...(hasTls(basis) ? [{ kind: 'make-certificates', fleet, domain, gateways } as const] : []),
    { kind: 'start-gateways', gateways, gossipPorts, hostPort },
    { kind: 'wait-for-gateways', fleet, gateways },
  ];
}

export function dnsTokenStep(basis: GatewayBasis, fleet: Fleet, addresses: readonly string[]): Step {
  return { kind: 'set-dns-token', fleet, gateways: newGateways(basis, addresses) };
}

function newGateways(basis: GatewayBasis, addresses: readonly string[]): readonly NewGateway[] {
  return addresses.map((address) => ({
    address,
    file: pathOf(basis, `${address}.hcl`),
    url: hasLocalApi(basis) ? undefined : urlOf(basis, address),
  }));
}
