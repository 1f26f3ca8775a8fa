import { inNetworks } from '../../config/ip-address.ts';

/**
 * Returns a function that tells whether an address may send writes (`http_config.allow_write_http_from`). With an
 * empty list every address may.
 */
export function writeAccess(networks: readonly string[]): (remoteAddress: string) => boolean {
  if (networks.length === 0) return () => true;
  // An IPv4 client of a dual-stack listener shows as ::ffff:a.b.c.d.
  return (remoteAddress) => inNetworks(remoteAddress.replace(/^::ffff:/, ''), networks);
}
