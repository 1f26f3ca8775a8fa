import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../config/agent-config.ts';
import { instant } from '../../../src/io/host/clock.ts';
import { agentDatabaseFile, databaseFile, ensureDataDir, loadNodeId } from '../../../src/io/host/data-dir.ts';
import { SqliteStore } from '../../../src/io/store/sqlite/store.ts';
import { StartupError } from '../../../src/kernel/startup-error.ts';
import { collectTombstones } from '../../../src/state/collect-tombstones.ts';
import { applyLocal, type LocalCommand, type LocalOutcome } from '../../../src/state/local-registers.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { WriteScope } from '../../../src/state/write-scope.ts';

/**
 * The database of a light agent: what was registered at it, and its own node as a catalog, from which checks continue after a
 * restart. Nothing in it is replicated, and nothing comes from other hosts.
 */
export class HostStore {
  readonly nodeId: string;
  readonly #store: SqliteStore;

  /** @throws StartupError if the data directory is a gateway's */
  constructor({ dataDir, stateInMemory, nodeId }: AgentConfig) {
    const directory = stateInMemory ? undefined : dataDir;
    if (directory !== undefined && existsSync(join(directory, databaseFile))) {
      throw new StartupError(
        `${join(directory, databaseFile)} is the database of a gateway, with the data of its whole datacenter, and ` +
          'grapevine.gateways makes this a light agent. Have that gateway leave and delete its data, or choose another data_dir',
      );
    }
    if (directory !== undefined) ensureDataDir(directory);
    this.#store = new SqliteStore({
      file: directory === undefined ? ':memory:' : join(directory, agentDatabaseFile),
      // Keeps the data directory below 1 MiB.
      checkpointPages: 32,
    });
    this.nodeId = loadNodeId(this.#store, directory, nodeId);
  }

  get view(): ReadView {
    return this.#store;
  }

  /** See `GatewayLinkOptions.generation`. */
  readonly generation = {
    get: (): number => Number(this.#store.getMeta('generation') ?? 0),
    set: (generation: number): void =>
      this.#store.transact(() => this.#store.setMeta('generation', String(generation))),
  };

  /** The change is on disk when this returns. @throws errors of the disk */
  apply(command: LocalCommand): LocalOutcome {
    const store = this.#store;
    return store.transact(() => {
      const now = instant();
      const scope = new WriteScope({
        store,
        origin: 0,
        headSeq: 0,
        highest: store.highestIndex(),
        now,
        start: { index: 0, monoMs: now.monoMs },
        rights: { termOf: () => 1 },
      });
      // Nobody waits for a tombstone here.
      collectTombstones(
        scope,
        { kind: 'collect-tombstones', belowIndex: scope.index, limit: 1000 },
        () => {},
      );
      return scope.attempt(() => {
        const value = applyLocal(scope, command);
        return { keep: value.kind === 'local', value };
      });
    });
  }

  close(): void {
    this.#store.close();
  }
}
