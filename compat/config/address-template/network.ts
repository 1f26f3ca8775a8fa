import { SocketAddress } from 'node:net';
import { familyOf, isCidr } from '../ip-address.ts';
import { TemplateError } from './parse.ts';

/** An address as a number, with the length of its network's prefix. */
export class Network {
  readonly address: bigint;
  readonly prefixBits: number;
  readonly bits: 32 | 128;

  constructor(address: bigint, prefixBits: number, bits: 32 | 128) {
    this.address = BigInt.asUintN(bits, address);
    this.prefixBits = prefixBits;
    this.bits = bits;
  }

  /** Reads `10.0.0.1/8`, or an address alone. @throws TemplateError */
  static parse(text: string): Network {
    const [host = '', prefix] = text.split('/');
    if (prefix === undefined ? familyOf(host) === undefined : !isCidr(text)) {
      throw new TemplateError(`${JSON.stringify(text)} is not a network such as "10.0.0.0/8"`);
    }
    const bits = familyOf(host) === 'IPv4' ? 32 : 128;
    const [before = '', after = ''] = host.replace(/%.*/, '').split('::').map(hexOf);
    return new Network(
      BigInt(`0x${before}${after.padStart(bits / 4 - before.length, '0')}`),
      Number(prefix ?? bits),
      bits,
    );
  }

  get family(): 'IPv4' | 'IPv6' {
    return this.bits === 32 ? 'IPv4' : 'IPv6';
  }

  /** How many addresses the network has. */
  get size(): bigint {
    return 1n << BigInt(this.bits - this.prefixBits);
  }

  get first(): bigint {
    return this.address - (this.address % this.size);
  }

  get last(): bigint {
    return this.first + this.size - 1n;
  }

  contains(other: Network): boolean {
    return this.bits === other.bits && this.first <= other.first && other.last <= this.last;
  }

  hex(address = this.address): string {
    return BigInt.asUintN(this.bits, address)
      .toString(16)
      .padStart(this.bits / 4, '0');
  }

  /** An address of this family, as it is written. */
  show(address = this.address): string {
    if (this.bits === 32) return Buffer.from(this.hex(address), 'hex').join('.');
    return new SocketAddress({ family: 'ipv6', address: this.hex(address).replaceAll(/.{4}(?!$)/g, '$&:') })
      .address;
  }

  toString(): string {
    return this.prefixBits === this.bits ? this.show() : `${this.show()}/${this.prefixBits}`;
  }
}

/** The hexadecimal digits of groups with colons between them, the last of which may be an IPv4 address. */
function hexOf(groups: string): string {
  if (groups === '') return '';
  return groups
    .split(':')
    .map((group) =>
      group.includes('.')
        ? Buffer.from(group.split('.').map(Number)).toString('hex')
        : group.padStart(4, '0'),
    )
    .join('');
}

const documentation = '192.0.2.0/24 198.51.100.0/24 203.0.113.0/24';
const privateUse = '10.0.0.0/8 172.16.0.0/12 192.168.0.0/16';
const local = '0.0.0.0/8 127.0.0.0/8 169.254.0.0/16 240.0.0.0/4';

/** Networks that routers do not forward. */
export const notForwardable = `${local} ${documentation} 192.0.0.0/24 ::/127 ::ffff:0:0/96 2001:db8::/32 2001:10::/28 fe80::/10`;

/** The networks that go-sockaddr counts to each RFC. */
export const rfcNetworks: Readonly<Record<string, string>> = {
  919: '255.255.255.255',
  1112: '224.0.0.0/4',
  1122: '0.0.0.0/8 127.0.0.0/8',
  1918: privateUse,
  2544: '198.18.0.0/15',
  2765: '::ffff:0:0/96',
  2928: '2001::/16',
  3056: '2002::/16',
  3068: '192.88.99.0/24 2002:c058:6301::/120',
  3171: '224.0.0.0/4',
  3330: `${local} ${privateUse} 192.0.2.0/24 192.88.99.0/24 198.18.0.0/15 224.0.0.0/4`,
  3849: '2001:db8::/32',
  3927: '169.254.0.0/16',
  4038: '::ffff:0:0/96',
  4193: 'fc00::/7',
  4291: '::/96 ::ffff:0:0/96 fe80::/10 fec0::/10 ff00::/8',
  4380: '2001::/32',
  4773: '2001::/23',
  4843: '2001:10::/28',
  5180: '2001:200::/48',
  5735: `${documentation} 198.18.0.0/15`,
  5737: documentation,
  6052: '64:ff9b::/96',
  6333: '192.0.0.0/29',
  6598: '100.64.0.0/10',
  6666: '100::/64',
  6890: `${notForwardable} ${privateUse} 100.64.0.0/10 192.88.99.0/24 198.18.0.0/15 64:ff9b::/96 100::/64 2001::/16 2002::/16 fc00::/7`,
  7335: '192.0.0.0/29',
};

/** Whether one of the networks, which have spaces between them, contains all of this one. */
export function isWithin(network: Network, networks: string): boolean {
  return networks.split(' ').some((each) => Network.parse(each).contains(network));
}
