import { compareVersions } from '../../crdt/version.ts';
import { hasSeveralWriters } from '../../state/shared-registers.ts';
import { quarantineRowsMax, type SetAside } from '../../state/store.ts';
import type { ReplicaCore } from './replica-core.ts';
import { forkOfOneWriter } from './set-aside-records.ts';

/**
 * The quarantine as operators see it. Releases before 0.9 took each tie between two writers of a register for a fork
 * (`hasSeveralWriters`). Those records stay in the table, but are neither listed nor counted.
 */
export class Quarantine {
  readonly #store: ReplicaCore['store'];
  readonly #tieIds: ReadonlySet<number>;
  /** Ties that a full table has dropped. */
  readonly #droppedTies: number;

  constructor({ store, origins }: ReplicaCore) {
    const isTie = (record: SetAside): boolean => {
      if (record.why !== 'forked' || !hasSeveralWriters(record)) return false;
      const stored = store.get(record.kind, record.key);
      if (stored === undefined || compareVersions(stored, record) !== 0) return true;
      return origins.ofRow(stored)?.nodeId !== origins.get(record.origin)?.nodeId;
    };
    this.#store = store;
    const records = store.setAside('quarantine', 0, quarantineRowsMax);
    this.#tieIds = new Set(records.filter(isTie).map(({ id }) => id));
    this.#droppedTies = this.#tieIds.size === quarantineRowsMax ? (records[0]?.id ?? 1) - 1 : 0;
  }

  /** How many records this database has ever quarantined. */
  get count(): number {
    return this.#store.setAsideCount('quarantine').ever - this.#tieIds.size - this.#droppedTies;
  }

  page(afterId: number, limit: number): readonly SetAside[] {
    return this.#store
      .setAside('quarantine', afterId, limit + this.#tieIds.size)
      .filter(({ id }) => !this.#tieIds.has(id))
      .slice(0, limit)
      .map((record) => (record.why === forkOfOneWriter ? { ...record, why: 'forked' } : record));
  }
}
