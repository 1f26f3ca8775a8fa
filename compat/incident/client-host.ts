import { isIP } from 'node:net';
import { unescape } from 'node:querystring';

/** The name of the host of clients without an address. */
export const localSocket = 'local socket';

/**
 * The host of a client: the URL-encoded node that a light agent names, or the first address of `X-Forwarded-For`, or else the
 * address of the connection. A client can send both headers itself, so nothing may be allowed by this.
 */
export function clientHost(node: unknown, forwardedFor: unknown, address: string): string {
  if (typeof node === 'string') return node;
  const first = typeof forwardedFor === 'string' ? (forwardedFor.split(',', 1)[0] ?? '').trim() : '';
  return first !== '' && isIP(first) !== 0 ? first : address;
}

/** A result of `clientHost`, for people. */
export function hostName(host: string): string {
  return unescape(host).replace(/^::ffff:/, '') || localSocket;
}

/** Whether a result of `hostName` needs `node:read`. */
export function isNodeName(name: string): boolean {
  return isIP(name) === 0 && name !== localSocket;
}
