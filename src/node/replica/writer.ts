import type { PhaseTable } from '../../state/migration/rules.ts';
import type { GroupValue } from '../../state/groups.ts';
import type { Row, Store } from '../../state/store.ts';
import type { Zone, Zones } from '../../state/zones/zones.ts';
import type { Origin, Origins } from './origins.ts';

/** Who decides commands on this replica: the gateway (`ReplicaCore`), or a group that it leads (`GroupWriter`). */
export interface Writer {
  /** The id by which grants name it. */
  readonly nodeId: string;
  /** The log that it writes. */
  readonly log: Origin;
  /** Whether it owns a zone, and everything that counts of the earlier owners' logs is here. */
  isReady(zone: Zone): boolean;
  /** Whether a catalog key belongs to its own node. A group has none. */
  isOwnNode(key: string): boolean;

  // The rest is the replica's, and the same for all writers.
  readonly store: Store;
  readonly origins: Origins;
  readonly zones: Zones;
  readonly phases: PhaseTable;
  readonly groups: ReadonlyMap<string, GroupValue>;
  readonly hasSetAside: boolean;
  readonly writerOf: (row: Row) => string | undefined;
}
