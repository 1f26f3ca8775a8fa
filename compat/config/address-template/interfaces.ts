import { compileGoRegexp } from '../../filter/go-regexp.ts';
import type { InterfaceAddress } from '../ip-address.ts';
import { isWithin, Network, notForwardable, rfcNetworks } from './network.ts';
import { TemplateError } from './parse.ts';
import { textOf, type Struct, type Value } from './run.ts';

// What go-sockaddr can do with addresses of interfaces: read attributes, select, sort and calculate.

/** One address of an interface. */
export class Address implements Struct {
  readonly text = undefined;
  readonly of: InterfaceAddress;
  readonly network: Network;
  /** Whether its interface has the default route. */
  readonly isDefault: boolean;

  constructor(
    of: InterfaceAddress,
    isDefault: boolean,
    network = Network.parse(`${of.address}/${of.prefixBits}`),
  ) {
    this.of = of;
    this.network = network;
    this.isDefault = isDefault;
  }

  get flags(): readonly string[] {
    return this.of.flags ?? (this.of.loopback ? ['up', 'loopback'] : ['up', 'broadcast', 'multicast']);
  }

  field(name: string, [argument = '']: readonly Value[]): Value | undefined {
    if (name === 'Attr') return attribute(textOf(argument), this);
    if (name === 'Interface') return this;
    const fields = {
      Name: this.of.interface,
      Flags: this.flags.join('|'),
      HardwareAddr: this.of.loopback ? '' : this.of.mac,
      SockAddr: this.network.toString(),
      Type: this.network.family,
    };
    return Object.entries(fields).find(([each]) => each === name)?.[1];
  }
}

/** Looks a name up without case. The error lists the known ones. */
function named<T>(what: string, table: Readonly<Record<string, T>>, name: string): T {
  const key = name.trim().toLowerCase();
  if (Object.hasOwn(table, key)) return table[key] as T;
  throw new TemplateError(`${what} ${JSON.stringify(name)} (known: ${Object.keys(table).join(', ')})`);
}

/** In IPv4 the first and the last address of a network are no hosts, unless it has no others. */
const reserved = (network: Network): bigint => (network.bits === 32 && network.prefixBits < 31 ? 1n : 0n);

/** Undefined: addresses of this family do not have it. */
const attributes: Readonly<Record<string, (network: Network, address: Address) => string | undefined>> = {
  address: (network) => network.show(),
  binary: (network) => network.address.toString(2).padStart(network.bits, '0'),
  broadcast: (network) => (network.bits === 32 ? network.show(network.last) : undefined),
  first_usable: (network) => network.show(network.first + reserved(network)),
  flags: (_, address) => address.flags.join('|'),
  hex: (network) => network.hex(),
  host: (network) => network.show(),
  last_usable: (network) => network.show(network.last - reserved(network)),
  mask_bits: (network) => String(network.prefixBits),
  name: (_, address) => address.of.interface,
  netmask: (network) => network.show(-network.size),
  network: (network) => network.show(network.first),
  octets: (network) => Buffer.from(network.hex(), 'hex').join(' '),
  port: () => '0',
  size: (network) => String(network.size),
  string: (network) => network.toString(),
  type: (network) => network.family,
  uint128: (network) => (network.bits === 128 ? String(network.address) : undefined),
  uint32: (network) => (network.bits === 32 ? String(network.address) : undefined),
};

export function attribute(name: string, address: Address): string {
  const value = named('there is no attribute', attributes, name)(address.network, address);
  if (value === undefined)
    throw new TemplateError(`${address.network.toString()} has no attribute ${JSON.stringify(name)}`);
  return value;
}

type Test = (address: Address) => boolean;

const hostIn =
  (networks: string): Test =>
  ({ network }) =>
    isWithin(new Network(network.address, network.bits, network.bits), networks);
const [isLoopback, isMulticast, isLinkLocal, isUnspecified] = [
  '127.0.0.0/8 ::1',
  '224.0.0.0/4 ff00::/8',
  '169.254.0.0/16 fe80::/10',
  '0.0.0.0 ::',
].map(hostIn) as [Test, Test, Test, Test];

/** A flag is one of the interface, or a test of the address, or both. */
const flags: Readonly<Record<string, { readonly ofInterface?: string; readonly test?: Test }>> = {
  broadcast: { ofInterface: 'broadcast' },
  default: { test: ({ isDefault }) => isDefault },
  // It asks for nothing in go-sockaddr, so it matches every interface.
  down: { ofInterface: '' },
  forwardable: { test: ({ network }) => !isWithin(network, notForwardable) },
  'global unicast': {
    test: (address) => ![isLoopback, isMulticast, isLinkLocal, isUnspecified].some((test) => test(address)),
  },
  'interface-local multicast': { test: hostIn('ff01::/16') },
  'link-local multicast': { test: hostIn('224.0.0.0/24 ff02::/16') },
  'link-local unicast': { test: isLinkLocal },
  loopback: { ofInterface: 'loopback', test: isLoopback },
  multicast: { ofInterface: 'multicast', test: isMulticast },
  'point-to-point': { ofInterface: 'pointtopoint' },
  unspecified: { test: isUnspecified },
  up: { ofInterface: 'up' },
};

/** As in go-sockaddr, an address matches if its interface has all of the flags, or if it passes any of the tests. */
function flagsTest(names: string): Test {
  const wanted = names.split('|').map((name) => named('there is no flag', flags, name));
  const ofInterface = wanted.flatMap((flag) => flag.ofInterface ?? []);
  return (address) =>
    (ofInterface.length > 0 && ofInterface.every((flag) => flag === '' || address.flags.includes(flag))) ||
    wanted.some(({ test }) => test?.(address));
}

function matches(name: string, pattern: string): Test {
  const compiled = compileGoRegexp(pattern);
  if (!compiled.ok)
    throw new TemplateError(`${JSON.stringify(pattern)} is not a regular expression: ${compiled.error.text}`);
  return (address) => compiled.value.matcher(attribute(name, address)).find();
}

function rfcTests(numbers: string): readonly Test[] {
  return numbers.split('|').map((number) => {
    const networks = named('there are no networks of RFC', rfcNetworks, number);
    return ({ network }) => isWithin(network, networks);
  });
}

const typeBits = { ip: [32, 128], ipv4: [32], ipv6: [128], unix: [] };

/** A selector makes one test of its value, or one of each part between bars. */
const selectors: Readonly<Record<string, (value: string) => readonly Test[]>> = {
  address: (value) => [matches('string', value)],
  flag: (value) => [flagsTest(value)],
  flags: (value) => [flagsTest(value)],
  name: (value) => [matches('name', value)],
  network: (value) =>
    value
      .split('|')
      .map((text) => Network.parse(text))
      .map(
        (outer) =>
          ({ network }) =>
            outer.contains(network),
      ),
  port: (value) => [matches('port', value)],
  rfc: rfcTests,
  rfcs: rfcTests,
  size: (value) => [({ network }) => network.prefixBits === Number(wholeNumber(value))],
  type: (value) =>
    value
      .split('|')
      .map((name) => named<readonly number[]>('there is no type', typeBits, name))
      .map(
        (bits) =>
          ({ network }) =>
            bits.includes(network.bits),
      ),
};

/**
 * The addresses that pass, or with `passes = false` those that fail. As in go-sockaddr, several tests each add their result:
 * an address may come twice, and `exclude "rfc" "1918|6598"` removes only what is in both.
 */
export function select(
  kind: string,
  value: string,
  list: readonly Address[],
  passes = true,
): readonly Address[] {
  const tests = named('cannot select by', selectors, kind)(value);
  if (kind.toLowerCase() === 'type')
    return list.flatMap((each) => tests.filter((test) => test(each) === passes).map(() => each));
  return tests.flatMap((test) => list.filter((each) => test(each) === passes));
}

type Order = (a: Address, b: Address) => number;

const ascending = <T>(a: T, b: T): number => (a === b ? 0 : a < b ? -1 : 1);
const isSpecial = ({ network }: Address): boolean => isWithin(network, rfcNetworks['6890'] ?? '');
const withinFamily =
  (order: Order): Order =>
  (a, b) =>
    a.network.bits === b.network.bits ? order(a, b) : 0;

const orders: Readonly<Record<string, Order>> = {
  address: withinFamily((a, b) => ascending(a.network.address, b.network.address)),
  default: (a, b) => Number(b.isDefault) - Number(a.isDefault),
  name: (a, b) => ascending(a.of.interface, b.of.interface),
  port: () => 0,
  // As in go-sockaddr, an address of the other family counts as public.
  private: (a, b) => Number(isSpecial(b) && a.network.bits === b.network.bits) - Number(isSpecial(a)),
  // Larger networks first.
  size: withinFamily((a, b) => a.network.prefixBits - b.network.prefixBits),
  type: (a, b) => a.network.bits - b.network.bits,
};

/** By keys such as `default,-type,+size`. */
export function sort(keys: string, list: readonly Address[]): readonly Address[] {
  const all = keys.split(',').map((key): Order => {
    const order = named('cannot sort by', orders, key.trim().replace(/^[+-]/, ''));
    return key.trim().startsWith('-') ? (a, b) => -order(a, b) : order;
  });
  const compare: Order = (a, b) => all.reduce((result, order) => result || order(a, b), 0);
  // By insertion, as Go sorts short lists: some orders are partial, so the algorithm shows in the result.
  const sorted: Address[] = [];
  for (const each of list)
    sorted.splice(sorted.findLastIndex((other) => compare(each, other) >= 0) + 1, 0, each);
  return sorted;
}

/** Removes neighbors with the same address or name. */
export function unique(by: string, list: readonly Address[]): readonly Address[] {
  const name = named('cannot be unique by', { address: 'string', name: 'name' }, by);
  const values = list.map((each) => attribute(name, each));
  return list.filter((_, i) => values[i] !== values[i - 1]);
}

function wholeNumber(text: string, needsSign = false): bigint {
  if ((needsSign ? /^[+-]\d+$/ : /^\d+$/).test(text)) return BigInt(text);
  throw new TemplateError(
    `${JSON.stringify(text)} is not a whole number${needsSign ? ' with a sign, such as "+2"' : ''}`,
  );
}

const operations: Readonly<Record<string, (network: Network, value: string) => Network>> = {
  address: ({ address, prefixBits, bits }, value) =>
    new Network(address + wholeNumber(value, true), prefixBits, bits),
  // From the first address of the network, or backward from its end; the result stays inside.
  network: ({ first, prefixBits, bits }, value) =>
    new Network(first + BigInt.asUintN(bits - prefixBits, wholeNumber(value, true)), prefixBits, bits),
  mask: ({ address, prefixBits, bits }, value) => {
    const length = Number(wholeNumber(value));
    if (length > bits) throw new TemplateError(`a mask has at most ${bits} bits, not ${length}`);
    return new Network(new Network(address, length, bits).first, Math.min(length, prefixBits), bits);
  },
};

export function calculate(operation: string, value: string, list: readonly Address[]): readonly Address[] {
  const apply = named('there is no operation', operations, operation);
  return list.map(({ of, isDefault, network }) => new Address(of, isDefault, apply(network, value)));
}
