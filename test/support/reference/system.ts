import type { Machine, Region } from './machine.ts';

export interface Tokens {
  readonly root: string;
  /** These three have the policy of their name in deploy/fleet/policies. */
  readonly app: string;
  readonly dns: string;
  readonly migration: string;
}

/** What a machine's configuration depends on. */
export interface Surroundings {
  readonly servers: readonly Machine[];
  readonly tokens: Tokens;
  readonly gossipKey: string;
  /** The servers of the Consul that is migrated. */
  readonly source: readonly Machine[] | undefined;
  /** The token that is scoped to this host. Servers have none. */
  readonly hostToken: string | undefined;
}

/** What differs between a fleet of Grapevine and the same layout with Consul. */
export interface System {
  serverNames(region: Region, isFederated: boolean): readonly string[];
  /** The program, up to its subcommand. */
  program(): readonly string[];
  /** Writes the machine's configuration into its directory. */
  configure(machine: Machine, surroundings: Surroundings): void;
  /** The load balancer's health check. */
  isHealthy(this: void, server: Machine, signal: AbortSignal): Promise<boolean>;
  /** Whether this server's datacenter has all its servers, and would survive the loss of one in each group. */
  isWhole(server: Machine, servers: readonly Machine[]): Promise<boolean>;
}

/** Each host runs one instance of this service. Its check passes for as long as the host's agent is alive. */
export function webService(token: string): object {
  return { name: 'web', port: 80, token, check: { ttl: '24h', status: 'passing' } };
}

/** The addresses of the servers in the machine's datacenter, and of those in the other one. */
export function joinAddresses(
  machine: Machine,
  servers: readonly Machine[],
): { lan: string[]; wan: string[] } {
  const where = (isHome: boolean): string[] =>
    servers
      .filter(({ datacenter }) => (datacenter === machine.datacenter) === isHome)
      .map(({ address }) => address);
  return { lan: where(true), wan: where(false) };
}
