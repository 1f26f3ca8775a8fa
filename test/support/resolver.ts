import { Resolver } from 'node:dns/promises';

/** A resolver for one query. One that has had quick responses ignores its `timeout`, and gives up within a second. */
export function resolverFor(server: string, timeoutMs: number): Resolver {
  const resolver = new Resolver({ timeout: timeoutMs, tries: 1 });
  resolver.setServers([server]);
  return resolver;
}
