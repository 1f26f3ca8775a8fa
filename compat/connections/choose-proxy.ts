import { BlockList, isIP } from 'node:net';
import { connectionKinds, type ConnectionKind } from './kinds.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

export interface HostPort {
  /** A name, or an IP address without brackets. */
  readonly host: string;
  readonly port: number;
}

/**
 * The proxy that the environment names for a connection, by Go's rules: `HTTPS_PROXY` serves `https` and `HTTP_PROXY` serves
 * `http`, upper case wins over lower case, and `localhost` and loopback addresses take none.
 */
export function chooseProxy(
  kind: ConnectionKind,
  scheme: 'http' | 'https',
  { host, port }: HostPort,
  env: NodeJS.ProcessEnv = process.env,
): URL | undefined {
  if (!connectionKinds[kind].takesProxy) return undefined;
  const read = (name: string): string => env[name.toUpperCase()] || env[name] || '';
  const given = read(`${scheme}_proxy`);
  if (given === '' || host === 'localhost') return undefined;
  const hostPort = { host: host.toLowerCase().replace(/%.*/, ''), port };
  const exempt = ['127.0.0.0/8', '::1', ...read('no_proxy').toLowerCase().split(',')];
  if (exempt.some((entry) => covers(entry.trim(), hostPort))) return undefined;
  return URL.parse(given.includes('://') ? given : `http://${given}`) ?? undefined;
}

/** An entry of `NO_PROXY` is `*`, a network, or an address or domain with an optional port. `.example.com` covers only subdomains. */
function covers(entry: string, { host, port }: HostPort): boolean {
  if (entry === '*') return true;
  const [, network, bits] = /^(.+)\/(\d+)$/.exec(entry) ?? [];
  if (network !== undefined) return isInNetwork(host, network, Number(bits));
  const [, bracketed, plain, onlyPort] = /^(?:\[(.+)\]|([^:]*)):(\d*)$/.exec(entry) ?? [];
  const name = bracketed ?? plain ?? entry;
  if (name === '' || (onlyPort && Number(onlyPort) !== port)) return false;
  if (isIP(host) !== 0) return isInNetwork(host, name, isIP(name) === 4 ? 32 : 128);
  const domain = name.replace(/^\*\./, '.');
  return domain.startsWith('.') ? host.endsWith(domain) : `.${host}`.endsWith(`.${domain}`);
}

function isInNetwork(address: string, network: string, bits: number): boolean {
  const familyOf = (ip: string) => (isIP(ip) === 4 ? 'ipv4' : 'ipv6');
  if (isIP(address) === 0 || isIP(network) === 0 || bits > (isIP(network) === 4 ? 32 : 128)) return false;
  const list = new BlockList();
  list.addSubnet(network, bits, familyOf(network));
  return list.check(address, familyOf(address));
}

/** `host:port`, with brackets around an IPv6 address. */
export function authorityOf({ host, port }: HostPort): string {
  return joinHostPort(host, port);
}

const usualPorts: Readonly<Record<string, number>> = { 'http:': 80, 'https:': 443 };

/** Where the URL of a server or a proxy leads. The usual port of SOCKS is 1080. */
export function hostPortOfUrl({ hostname, port, protocol }: URL): HostPort {
  return { host: hostname.replaceAll(/^\[|\]$/g, ''), port: Number(port || (usualPorts[protocol] ?? 1080)) };
}
