/**
 * Requests with the same host and token count as one client in fair queues. A light agent names its node, and a balancer
 * may name the client's address.
 */
export function clientKey(node: unknown, forwardedFor: unknown, address: string, token: string): string {
  const named = node ?? forwardedFor;
  return `${typeof named === 'string' ? named : address} ${token}`;
}
