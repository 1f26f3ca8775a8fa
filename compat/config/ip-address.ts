import { BlockList, isIP } from 'node:net';

/** An address of an interface of this machine. */
export interface InterfaceAddress {
  readonly interface: string;
  readonly address: string;
  readonly family: 'IPv4' | 'IPv6';
  /** Length of the network prefix in bits. */
  readonly prefixBits: number;
  readonly mac: string;
  readonly loopback: boolean;
  /** The flags of the interface, by Go's names. They are known on Linux only. */
  readonly flags?: readonly string[] | undefined;
}

/** Facts about this machine that the configuration depends on. */
export interface HostFacts {
  readonly hostname: string;
  readonly interfaces: readonly InterfaceAddress[];
  /** The interface of the default route; undefined if unknown. */
  readonly defaultInterface: string | undefined;
}

export function familyOf(address: string): 'IPv4' | 'IPv6' | undefined {
  const family = isIP(address);
  if (family === 0) return undefined;
  return family === 4 ? 'IPv4' : 'IPv6';
}

/** `0.0.0.0` or `::`. */
export function isAnyAddress(address: string): boolean {
  return address === '0.0.0.0' || address === '::' || address === '[::]';
}

/** Whether the text is a network in CIDR notation. */
export function isCidr(text: string): boolean {
  const match = /^([^/]+)\/(\d{1,3})$/.exec(text);
  const family = familyOf(match?.[1] ?? '');
  return family !== undefined && Number(match?.[2]) <= (family === 'IPv4' ? 32 : 128);
}

/** Whether an address lies in one of these networks. */
export function inNetworks(address: string, networks: readonly string[]): boolean {
  const family = familyOf(address);
  if (family === undefined) return false;
  const list = new BlockList();
  for (const network of networks) {
    const [base = '', bits = ''] = network.split('/');
    const baseFamily = familyOf(base);
    if (baseFamily === family) list.addSubnet(base, Number(bits), family === 'IPv4' ? 'ipv4' : 'ipv6');
  }
  return list.check(address, family === 'IPv4' ? 'ipv4' : 'ipv6');
}

/** The networks of RFC 6890, which are not globally routed. */
const specialNetworks =
  `0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.0.0.0/24 192.0.2.0/24
    192.88.99.0/24 192.168.0.0/16 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 240.0.0.0/4 255.255.255.255/32
    ::1/128 ::/128 64:ff9b::/96 ::ffff:0:0/96 100::/64 2001::/23 2001:db8::/32 2002::/16 fc00::/7 fe80::/10`.split(
    /\s+/,
  );

/** Whether an address is globally routed. */
export function isPublic(address: string): boolean {
  return !inNetworks(address, specialNetworks);
}
