import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../config/agent-config.ts';
import { instant } from '../../src/io/host/clock.ts';
import { agentDatabaseFile, databaseFile, ensureDataDir, loadNodeId } from '../../src/io/host/data-dir.ts';
import { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import type { Logger } from '../../src/kernel/logger.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { collectTombstones } from '../../src/state/collect-tombstones.ts';
import { applyLocal, type LocalCommand, type LocalOutcome } from '../../src/state/local-registers.ts';
import type { ReadView, Row } from '../../src/state/store.ts';
import { WriteScope } from '../../src/state/write-scope.ts';
import { Kind } from '../../src/state/kinds.ts';
import { openHostFile } from './host-file.ts';

const metaNames = ['node-id', 'generation', 'secret', 'key-proofs', 'gateways'] as const;
/** How often saving is tried again after it has failed. */
const retryMs = 5000;

/**
 * The database of a light agent: what was registered at it, and its own node as a catalog, from which checks continue after a
 * restart. The agent works in memory and saves each change to a file, so a full disk stops neither its DNS nor its API.
 */
export class HostStore {
  readonly nodeId: string;
  readonly #store = new SqliteStore({ file: ':memory:' });
  readonly #open: (() => SqliteStore) | undefined;
  readonly #log: Logger;
  #file: SqliteStore | undefined;
  #retry: NodeJS.Timeout | undefined;
  /** Why the file lacks some changes; undefined while it has all. */
  unsaved: string | undefined;

  /** @throws StartupError if the data directory is a gateway's */
  constructor({ dataDir, stateInMemory, nodeId }: AgentConfig, log: Logger) {
    this.#log = log;
    const directory = stateInMemory ? undefined : dataDir;
    if (directory !== undefined && existsSync(join(directory, databaseFile))) {
      throw new StartupError(
        `${join(directory, databaseFile)} is the database of a gateway, with the data of its whole datacenter, and ` +
          'grapevine.gateways makes this a light agent. Have that gateway leave and delete its data, or choose another data_dir',
      );
    }
    if (directory !== undefined) ensureDataDir(directory);
    this.#open =
      directory === undefined ? undefined : () => openHostFile(join(directory, agentDatabaseFile), log);
    this.#file = this.#open?.();
    if (this.#file !== undefined) copy(this.#file, this.#store, allKeys(this.#file));
    this.nodeId = loadNodeId(this.#store, directory, nodeId);
    this.#save();
  }

  get view(): ReadView {
    return this.#store;
  }

  /** A text that is kept over restarts. */
  kept(name: (typeof metaNames)[number]): { get(): string | undefined; set(text: string): void } {
    return {
      get: () => this.#store.getMeta(name),
      set: (text) => {
        this.#store.transact(() => this.#store.setMeta(name, text));
        this.#save();
      },
    };
  }

  /** See `GatewayLinkOptions.generation`. */
  readonly generation = {
    get: (): number => Number(this.kept('generation').get()) >>> 0,
    set: (generation: number): void => this.kept('generation').set(String(generation)),
  };

  /** The change is on disk when this returns, unless `unsaved` is set. */
  apply(command: LocalCommand): LocalOutcome {
    const recorders = Object.values(Kind).map((kind) => [kind, this.#store.recordKeys(kind)] as const);
    try {
      const outcome = this.#applyInMemory(command);
      this.#save(recorders.flatMap(([kind, { keys }]) => Array.from(keys, (key) => ({ kind, key }))));
      return outcome;
    } finally {
      for (const [, recorder] of recorders) recorder.close();
    }
  }

  #save(changed: readonly RowKey[] = []): void {
    if (this.#open === undefined || this.#retry !== undefined) return;
    try {
      const file = (this.#file ??= this.#open());
      copy(
        this.#store,
        file,
        this.unsaved === undefined ? changed : [...allKeys(file), ...allKeys(this.#store)],
      );
      if (this.unsaved !== undefined)
        this.#log.info({}, 'All registrations and check states are saved again');
      this.unsaved = undefined;
    } catch (error) {
      const isNew = this.unsaved === undefined;
      this.unsaved = `changes of registrations and check states are not saved, and a restart would lose them: ${errorText(error)}`;
      if (isNew) this.#log.error({ error: this.unsaved }, 'data_dir cannot be written; the agent goes on');
      this.#retry = setTimeout(() => this.#saveAgain(), retryMs).unref();
    }
  }

  #saveAgain(): void {
    clearTimeout(this.#retry);
    this.#retry = undefined;
    // After a failed flush a database takes no writes until it is opened again.
    this.#closeFile();
    this.#save();
  }

  #closeFile(): void {
    try {
      this.#file?.close();
    } catch {
      // The last checkpoint needs room. SQLite's log keeps what it could not move.
    }
    this.#file = undefined;
  }

  #applyInMemory(command: LocalCommand): LocalOutcome {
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
        permissions: { termOf: () => 1 },
      });
      // Nobody waits for a tombstone here.
      collectTombstones(
        scope,
        { kind: 'collect-tombstones', belowIndex: scope.index, limit: 1000 },
        () => {},
      );
      return scope.attempt(() => {
        const value = scope.withinLimits(() => applyLocal(scope, command));
        return { keep: value.kind === 'local', value };
      });
    });
  }

  close(): void {
    if (this.unsaved !== undefined) this.#saveAgain();
    clearTimeout(this.#retry);
    this.#closeFile();
    this.#store.close();
  }
}

type RowKey = Pick<Row, 'kind' | 'key'>;

function allKeys(store: SqliteStore): readonly RowKey[] {
  return store.kinds().flatMap((kind) => [...store.range(kind, '', undefined)]);
}

/** Makes `to` equal to `from` in these rows and in the kept texts, and writes only what differs. */
function copy(from: SqliteStore, to: SqliteStore, keys: readonly RowKey[]): void {
  to.transact(() => {
    for (const { kind, key } of keys) {
      const row = from.get(kind, key);
      if (row?.modifyIndex === to.get(kind, key)?.modifyIndex) continue;
      if (row === undefined) to.remove(kind, key);
      else to.put(row);
    }
    for (const name of metaNames) {
      const text = from.getMeta(name);
      if (text !== undefined && text !== to.getMeta(name)) to.setMeta(name, text);
    }
  });
}
