import { isIP, SocketAddress } from 'node:net';
import { err, ok, type Result } from '../../kernel/result.ts';
import { sameEndpoint, type Endpoint } from '../../wire/endpoint.ts';
import { addressesOf } from '../host/lookup.ts';

/** Returns all addresses of a name, best first. Rejects, or returns none, when it has none. */
export type ResolveHost = (host: string) => Promise<readonly string[]>;

export interface ResolveOptions {
  /** For addresses without a port. */
  readonly portDefault: number;
  readonly resolve: ResolveHost;
  /** Longest time for the lookup of each name. */
  readonly waitMsMax: number;
}

export interface ResolvedEndpoints {
  /** Without duplicates, in the order of the addresses. */
  readonly endpoints: readonly Endpoint[];
  /** Addresses without an endpoint, with Consul's message about each. */
  readonly problems: readonly { readonly address: string; readonly problem: string }[];
}

/** Endpoints that one call returns at most: a name may have any number of records. */
const endpointsMax = 256;
const hostLengthMax = 253;

export const resolveHost: ResolveHost = addressesOf;

/**
 * Resolves addresses as Consul's `join` accepts them: `host`, `host:port`, an IPv6 address with or without brackets. A
 * name stands for all its addresses. Names are looked up at the same time, so that a slow one does not delay the
 * others.
 */
export async function resolveEndpoints(
  addresses: readonly string[],
  options: ResolveOptions,
): Promise<ResolvedEndpoints> {
  const each = await Promise.all(addresses.map((address) => resolveOne(address, options)));
  const endpoints: Endpoint[] = [];
  const problems: { address: string; problem: string }[] = [];
  for (const [at, resolved] of each.entries()) {
    const address = addresses[at] as string;
    if (!resolved.ok) {
      problems.push({ address, problem: resolved.error });
      continue;
    }
    for (const endpoint of resolved.value) {
      if (endpoints.length >= endpointsMax) break;
      if (!endpoints.some((known) => sameEndpoint(known, endpoint))) endpoints.push(endpoint);
    }
  }
  return { endpoints, problems };
}

type Hosts = Result<readonly Endpoint[], string>;

async function resolveOne(address: string, options: ResolveOptions): Promise<Hosts> {
  const failed = (why: string): Hosts => err(`Failed to resolve ${address}: ${why}`);
  const parsed = parseAddress(address);
  if (!parsed.ok) return failed(parsed.error);
  const { host, port = options.portDefault } = parsed.value;
  if (isIP(host) !== 0) return ok([{ address: shortForm(host), port }]);
  try {
    const found = await within(options.resolve(host), options.waitMsMax);
    if (found === undefined) return failed(`lookup ${host}: no answer within ${options.waitMsMax} ms`);
    const known = found.filter((each) => isIP(each) !== 0);
    if (known.length > 0) return ok(known.map((each) => ({ address: shortForm(each), port })));
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code;
    if (code === 'EAI_AGAIN') return failed(`lookup ${host}: the name server does not answer`);
  }
  return failed(`lookup ${host}: no such host`);
}

interface Address {
  readonly host: string;
  /** Undefined when the address has none. */
  readonly port: number | undefined;
}

function parseAddress(text: string): Result<Address, string> {
  if (/\bprovider=/.test(text))
    return err('clouds are asked by the agent, for retry_join: give addresses or DNS names');
  const bracketed = /^\[([^\]]*)\](?::(.*))?$/.exec(text);
  const colon = text.lastIndexOf(':');
  let host = text;
  let portText: string | undefined;
  if (bracketed !== null) {
    host = bracketed[1] as string;
    portText = bracketed[2];
    if (isIP(host) !== 6) return err('no IPv6 address in brackets');
  } else if (colon >= 0 && isIP(text) !== 6) {
    host = text.slice(0, colon);
    portText = text.slice(colon + 1);
  }
  if (host === '') return err('no host');
  if (host.length > hostLengthMax) return err(`longer than ${hostLengthMax} characters`);
  if (isIP(host) === 0 && !/^[\w.-]+$/.test(host)) return err(`invalid host ${JSON.stringify(host)}`);
  if (portText === undefined) return ok({ host, port: undefined });
  const port = /^\d{1,5}$/.test(portText) ? Number(portText) : 0;
  return port >= 1 && port <= 65535 ? ok({ host, port }) : err(`invalid port ${JSON.stringify(portText)}`);
}

/** The canonical spelling of an address, so that endpoints can be compared. */
function shortForm(address: string): string {
  if (isIP(address) !== 6 || address.includes('%')) return address;
  const short = new SocketAddress({ address, family: 'ipv6' }).address;
  const mapped = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/.exec(short);
  return mapped?.[1] ?? short;
}

/** Returns undefined when the promise takes longer; its later result is ignored. */
async function within<T>(promise: Promise<T>, waitMsMax: number): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<undefined>((resolve) => {
    timer = setTimeout(() => resolve(undefined), waitMsMax);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
    promise.catch(() => undefined);
  }
}
