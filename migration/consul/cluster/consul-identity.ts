// Whether the cluster that responds at Consul's address is the one that the fleet migrates.
//
// Promise: gateways replicate nothing from another cluster or to it, until an operator accepts it.
//
// Mechanism: a replicated register has the agreed cluster's id, its timeline, and the ids of its servers as the copier last saw
// them. A cluster replaces its servers one by one, so one known server identifies it. Each gateway has one `ConsulIdentity`.
//
// Rules:
// I1. The copier replicates only while `identify` finds the agreed cluster.
// I2. A writer calls `check` before it sets a term key that is missing, which is how another cluster first shows itself.
//     Registrations cannot check a term key, so the export of the catalog calls `check` in every round, except
//     in one that only updates light agents. A full round follows those within a minute.
// I3. If the token may not see the servers, or none are known yet, the cluster counts as the same.
// I4. Only `record` changes the register.
//
// A restored snapshot has the same servers, so it is proved elsewhere: by a contradiction in a list (replication/rules), a
// missing checkpoint (replication/cutover/checkpoint.ts), or a progress key whose index fell (reverse/keys/source-continuity.ts).

import { Kind } from '../../../src/state/kinds.ts';
import { mirrorState } from '../../../src/state/migration/mirror.ts';
import type { MigrationSource } from '../../../src/state/migration/phases.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { ConnectionError } from '../http/connection.ts';
import type { ConsulReader, Server, SourceSelf } from '../read/consul-reader.ts';
import { sourceIdentity } from './cluster-id.ts';

type Reader = Pick<ConsulReader, 'address' | 'self' | 'servers'>;

/** The register, as this replica has it now. */
interface Agreed {
  readonly source: MigrationSource | undefined;
}

/** The cluster that responds now. */
export interface Sighting {
  readonly id: string;
  readonly self: SourceSelf;
  readonly servers: readonly string[];
  /** Some servers are in the catalog without an id at the moment, so `isAgreed` may wrongly be false. */
  readonly lacksServerIds: boolean;
  /** What the fleet had agreed on at that moment. */
  readonly agreed: MigrationSource | undefined;
  /** It is the agreed cluster, or the fleet has not agreed on one yet. */
  readonly isAgreed: boolean;
}

/** The cluster that a writer has written to before, as that writer has stored it. */
export interface WrittenCluster {
  readonly sourceId: string;
  readonly servers: readonly string[];
}

/**
 * - `same`: the writer may go on;
 * - `replaced`: the writer may go on, but this cluster lacks what was written before. An operator has accepted it;
 * - `other`: nothing may be written.
 */
export type ClusterCheck =
  | { readonly kind: 'same' | 'replaced'; readonly servers: readonly string[] }
  | { readonly kind: 'other'; readonly why: string };

/** The copier's cursor that has the servers' ids. */
const serversCursor = 'tail-servers';
/** How many servers the register has at most. */
const serversMax = 64;

export class ConsulIdentity {
  readonly #gateway: Pick<GatewayPort, 'view' | 'propose'>;
  readonly #phases: Agreed;
  readonly #givenId: string | undefined;
  /** The servers that passed the last `check`, and the id and timeline that the fleet had agreed on then. */
  #checked: { readonly agreed: string; readonly servers: readonly string[] } | undefined;

  /** `givenId`: `migration.source_id`, with which an operator declares that whatever responds is the agreed cluster. */
  constructor(gateway: Pick<GatewayPort, 'view' | 'propose'>, phases: Agreed, givenId: string | undefined) {
    this.#gateway = gateway;
    this.#phases = phases;
    this.#givenId = givenId;
  }

  /** For the copier (I1). Rejects if Consul does not respond. */
  async identify(reader: Reader): Promise<Sighting> {
    const self = await reader.self();
    const listed = await reader.servers();
    const servers = idsOf(listed);
    const id = this.#givenId ?? (await sourceIdentity(reader, self));
    const agreed = this.#phases.source;
    const isAgreed =
      agreed === undefined ||
      agreed.id === id ||
      overlap([...(agreed.servers ?? []), ...this.#cursorServers(agreed.id)], servers);
    return { id, self, servers, lacksServerIds: servers.length < listed.length, agreed, isAgreed };
  }

  /** For a writer that keeps no record of its own (I2). Rejects if Consul does not respond. */
  async check(reader: Reader): Promise<ClusterCheck> {
    const { source } = this.#phases;
    const agreed = JSON.stringify([source?.id, source?.timeline]);
    const servers = await visibleServers(reader);
    const seen = this.#checked?.agreed === agreed ? this.#checked.servers : [];
    const other = otherCluster([...(source?.servers ?? []), ...seen], servers);
    if (other === undefined && servers.length > 0) this.#checked = { agreed, servers };
    return other ?? { kind: 'same', servers };
  }

  /** For reverse replication, which has stored the cluster that it wrote to (I2). Rejects if Consul does not respond. */
  async checkSince(reader: Reader, written: () => WrittenCluster | undefined): Promise<ClusterCheck> {
    const servers = await visibleServers(reader);
    const { source } = this.#phases;
    const before = written();
    const hasChanged = otherCluster(before?.servers ?? [], servers) !== undefined;
    if (this.#givenId !== undefined) return { kind: hasChanged ? 'replaced' : 'same', servers };
    const isSameId = before?.sourceId === (source?.id ?? '');
    const other = otherCluster([...(source?.servers ?? []), ...(isSameId ? before.servers : [])], servers);
    return other ?? { kind: hasChanged && !isSameId ? 'replaced' : 'same', servers };
  }

  /** Changes the register (I4). Fields that are left out keep their values while the id stays. Resolves to why it failed. */
  async record(source: MigrationSource): Promise<string | undefined> {
    const outcome = await this.#gateway.propose({ kind: 'migration-source', source });
    if (outcome.kind === 'migration') return undefined;
    if (outcome.kind === 'not-owned') return 'the owner of the root zone cannot be reached';
    return 'message' in outcome ? outcome.message : outcome.kind;
  }

  /** The copier notes the servers of the agreed cluster: in the register for all gateways, and in a cursor for itself. */
  async noteServers(id: string, timeline: () => number, servers: readonly string[]): Promise<void> {
    const text = servers.join('\n');
    if (text === '') return;
    const { source } = this.#phases;
    const told = servers.slice(0, serversMax);
    // A failure needs no handling: the next call tries again.
    if (source?.id === id && source.servers?.join('\n') !== told.join('\n'))
      await this.record({ id, timeline: source.timeline, servers: told });
    if (this.#cursorServers(id).join('\n') === text) return;
    await this.#gateway.propose({
      kind: 'mirror-apply',
      source: id,
      timeline: timeline(),
      records: [],
      cursors: { [serversCursor]: text },
    });
  }

  #cursorServers(id: string): readonly string[] {
    const row = this.#gateway.view.get(Kind.copyProgress, id);
    const text = mirrorState(row?.value ?? null, id).cursors[serversCursor] ?? '';
    return text === '' ? [] : text.split('\n');
  }
}

/** Sorted, and without the servers that lack their id at the moment. */
function idsOf(servers: readonly Server[]): readonly string[] {
  return servers.flatMap(({ id }) => (id === '' ? [] : [id])).toSorted();
}

/** Empty if the token may not see the servers (I3). */
async function visibleServers(reader: Reader): Promise<readonly string[]> {
  try {
    return idsOf(await reader.servers());
  } catch (error) {
    if (error instanceof ConnectionError && error.kind === 'denied') return [];
    throw error;
  }
}

function overlap(known: readonly string[], servers: readonly string[]): boolean {
  return servers.some((server) => known.includes(server));
}

/** Undefined: a server is known, or either list is empty (I3). */
function otherCluster(known: readonly string[], servers: readonly string[]): ClusterCheck | undefined {
  if (known.length === 0 || servers.length === 0 || overlap(known, servers)) return undefined;
  const why =
    `another cluster responds at the address of Consul (servers ${servers.join(', ')}; known are ` +
    `${[...new Set(known)].join(', ')}): nothing is written there. Restore the right one, or run "grapevine migrate ` +
    'accept-source" if this one is meant';
  return { kind: 'other', why };
}
