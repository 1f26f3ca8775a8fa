/**
 * Distance between the terms of two successive delegations. The lower bits hold a hash that tells grants apart which
 * different gateways make at the same time.
 */
const termsPerDelegation = 2 ** 20;

/**
 * A takeover's term is above up to this many delegations that the owner may have made meanwhile on the other side of
 * a partition.
 */
const delegationsPerTakeover = 1024;

/**
 * A term above `highest`, the highest one known over the zone. Its lower 20 bits are a hash of the grant, so that
 * two gateways that grant at the same time without knowing of each other get different terms. Once in a million they
 * are equal: then the merge of registers keeps one grant, and what the owner under the other one wrote is
 * quarantined.
 */
export function nextTerm(
  highest: number,
  grant: {
    readonly prefix: string;
    readonly ownerId: string;
    readonly byNode: string;
    readonly takeover: boolean;
  },
): number {
  const { prefix, ownerId, byNode, takeover } = grant;
  const count = Math.floor(highest / termsPerDelegation);
  const next = takeover
    ? (Math.floor(count / delegationsPerTakeover) + 1) * delegationsPerTakeover
    : count + 1;
  return next * termsPerDelegation + hash([prefix, ownerId, byNode, String(takeover)].join('\0'));
}

/** FNV-1a (Fowler, Noll, Vo), folded to 20 bits. */
function hash(text: string): number {
  let value = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) {
    value ^= text.charCodeAt(i);
    value = Math.imul(value, 0x01000193);
  }
  return ((value >>> 20) ^ value) & (termsPerDelegation - 1);
}
