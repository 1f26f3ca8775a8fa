/** The machine has no IPv6, or one of the configured listeners has such an address on that port. */
const leftOut = new Set(['EAFNOSUPPORT', 'EADDRNOTAVAIL', 'EADDRINUSE']);

/**
 * In Go, `0.0.0.0` includes IPv6, so clients reach Consul at `localhost` whatever that resolves to. Call this after all configured
 * listeners are open. `listen` opens `::` for IPv6 only, so that clients with IPv4 keep their plain addresses.
 */
export async function listenOnIpv6Too(host: string, listen: () => Promise<unknown>): Promise<void> {
  if (host !== '0.0.0.0') return;
  await listen().catch((error: NodeJS.ErrnoException) => {
    if (!leftOut.has(error.code ?? '')) throw error;
  });
}
