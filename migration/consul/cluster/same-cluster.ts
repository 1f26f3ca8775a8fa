import type { MigrationSource } from '../../../src/state/migration/phases.ts';
import { ConnectionError } from '../http/connection.ts';
import type { Server } from '../read/consul-reader.ts';
import type { Consul } from '../consul.ts';

/** The ids of a cluster's servers, sorted, without those that are in the catalog without an id at the moment. */
export function serverIds(servers: readonly Server[]): readonly string[] {
  return servers.flatMap(({ id }) => (id === '' ? [] : [id])).toSorted();
}

/** Whether one of the servers is known. A cluster replaces its servers one by one, so it is the same cluster then. */
export function isKnownCluster(known: readonly string[], servers: readonly string[]): boolean {
  return servers.some((server) => known.includes(server));
}

/**
 * Whether `servers` belong to another cluster than the `known` ones. False where either list is empty: then nothing can be said.
 */
export function isOtherCluster(known: readonly string[], servers: readonly string[]): boolean {
  return known.length > 0 && servers.length > 0 && !isKnownCluster(known, servers);
}

export function otherClusterText(known: readonly string[], servers: readonly string[]): string {
  return (
    `another cluster responds at the address of Consul (servers ${servers.join(', ')}; known are ` +
    `${known.join(', ')}): nothing is written there. Restore the right one, or run "grapevine migrate ` +
    'accept-source" if this one is meant'
  );
}

/** Tells when another cluster answers at Consul's address, by the servers that were there before. */
export class ClusterCheck {
  readonly #consul: Consul;
  readonly #agreed: () => MigrationSource | undefined;
  #known: readonly string[] = [];
  /** What the fleet had agreed on when `#known` was read. */
  #knownFor = '';

  /** `agreed`: the Consul cluster that the fleet has agreed on. After it changes, the servers found next are the known ones. */
  constructor(consul: Consul, agreed: () => MigrationSource | undefined) {
    this.#consul = consul;
    this.#agreed = agreed;
  }

  /** Resolves to a text for people where another cluster answers, else to undefined. */
  async problem(): Promise<string | undefined> {
    const source = this.#agreed();
    const agreed = JSON.stringify([source?.id, source?.timeline]);
    const servers = await this.#servers();
    if (servers.length === 0) return undefined;
    const known = [
      ...new Set([...(source?.servers ?? []), ...(this.#knownFor === agreed ? this.#known : [])]),
    ];
    if (isOtherCluster(known, servers)) return otherClusterText(known, servers);
    this.#known = servers;
    this.#knownFor = agreed;
    return undefined;
  }

  /** Empty where they cannot be read: the token may not see them, say. */
  async #servers(): Promise<readonly string[]> {
    try {
      return serverIds(await this.#consul.reader.servers());
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      return [];
    }
  }
}
