import type { ServiceValue } from '../values.ts';

/** Limits of Consul's metadata of nodes and services (structs.ValidateNodeMetadata). */
export const metaPairsMax = 64;
const metaKeyBytesMax = 128;
const metaValueBytesMax = 512;
const metaPrefixReserved = 'consul-';

/** Why Consul would refuse the metadata of a service, in its words; undefined when it is valid. */
export function serviceMetaProblem({ node, id, meta }: ServiceValue): string | undefined {
  const problem = meta === null ? undefined : metaProblem(meta);
  return problem === undefined
    ? undefined
    : `Invalid Service Meta for node ${node} and serviceID ${id}: ${problem}`;
}

/**
 * The rules of service metadata, in the words of Consul 1.8.7 (which says "Node" for services too). `mayBeReserved`: a
 * search for metadata may name Consul's own.
 */
export function metaProblem(
  meta: Readonly<Record<string, string>>,
  mayBeReserved = false,
): string | undefined {
  const names = Object.keys(meta);
  if (names.length > metaPairsMax) {
    return `Node metadata cannot contain more than ${metaPairsMax} key/value pairs`;
  }
  for (const name of names) {
    const value = meta[name] as string;
    const problem = metaPairProblem(name, value, mayBeReserved);
    if (problem !== undefined) return `Couldn't load metadata pair ('${name}', '${value}'): ${problem}`;
  }
  return undefined;
}

/** What is wrong with one pair of metadata; undefined when it is valid. */
export function metaPairProblem(name: string, value: string, mayBeReserved = false): string | undefined {
  if (name === '') return 'Key cannot be blank';
  if (!/^[a-zA-Z0-9_-]+$/.test(name)) return 'Key contains invalid characters';
  if (name.length > metaKeyBytesMax) return `Key is too long (limit: ${metaKeyBytesMax} characters)`;
  if (!mayBeReserved && name.startsWith(metaPrefixReserved)) {
    return `Key prefix '${metaPrefixReserved}' is reserved for internal use`;
  }
  // A UTF-16 unit is at most three bytes: only long values need counting.
  const bytes = value.length * 3 <= metaValueBytesMax ? 0 : new TextEncoder().encode(value).length;
  return bytes > metaValueBytesMax ? `Value is too long (limit: ${metaValueBytesMax} characters)` : undefined;
}
