import { rmSync } from 'node:fs';
import { rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { plural } from '../text/format.ts';
import { damage } from '../../src/io/store/sqlite/archive-database.ts';
import { schemaVersion } from '../../src/io/store/sqlite/schema.ts';
import { encode } from '../../src/kernel/codec.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { Propose } from '../../src/state/command.ts';
import type { GatewayFacts } from '../routes/context.ts';
import { serverAddress } from '../routes/operator/server-address.ts';
import { renderMeta, stateName } from './archive-format.ts';
import { readArchive } from './archive-reader.ts';
import { writeArchive } from './archive-writer.ts';
import type { RestoreResult } from './snapshot-port.ts';
import { copyWithoutDeleted, verifyRows } from '../../src/io/store/sqlite/archive-copy.ts';
import type { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import type { Restored } from '../../src/state/restore/restore.ts';
import { lacks, leftOut, sessionsLeftOut } from './notes.ts';
import { failureText, OpenArchive, SnapshotFailure } from './open-archive.ts';
import { expectRoom, newWorkDirectory, removeWorkDirectory } from './work-directory.ts';
import { must } from '../../src/kernel/assert.ts';

export interface SnapshotsOptions {
  readonly database: Pick<SqliteStore, 'backup' | 'size'>;
  /** Directory for temporary files, on the same disk as the data. Emptied at the start. */
  readonly directory: string;
  readonly gateway: GatewayFacts;
  readonly highestIndex: () => number;
  readonly propose: Propose;
  readonly fleetMs: () => number;
  readonly view: ReadView;
}

/** The state of an archive whose sums are right. */
export interface Unpacked {
  readonly file: string;
  readonly archiveNode: string;
  /** Opens and verifies it. Call it once. */
  readonly open: () => Promise<OpenArchive>;
}

type Restorer = (unpacked: Unpacked) => Promise<readonly Restored[]>;

/** This many locked keys are named. */
const sparedMax = 1000;

/** Saves and restores archives of a running gateway. Only one restore runs at a time. */
export class Snapshots {
  readonly #options: SnapshotsOptions;
  #restoring = false;
  /** Copies are made one after the other, so that each sees the room that the others have left. */
  #copying: Promise<unknown> = Promise.resolve();

  constructor(options: SnapshotsOptions) {
    this.#options = options;
    // Removes what an earlier process left after a crash.
    rmSync(options.directory, { recursive: true, force: true });
  }

  /** See `GrapevineMeta` for the arguments. @throws what `failureText` explains */
  async save(
    outdated: readonly string[] = [],
    mirrored: readonly string[] = [],
  ): Promise<AsyncIterable<Uint8Array>> {
    const { gateway, view, fleetMs } = this.#options;
    const workDirectory = newWorkDirectory(this.#options.directory);
    try {
      const stateFile = join(workDirectory, stateName);
      const takenMs = fleetMs();
      const notes = [...outdated, ...lacks(view, mirrored)];
      const copied = this.#copying.then(() => this.#copy(workDirectory, stateFile));
      this.#copying = copied.catch(() => undefined);
      const index = await copied;
      const stateBytes = (await stat(stateFile)).size;
      const meta = renderMeta(
        {
          id: `1-${index}-${takenMs}`,
          index,
          term: 1,
          size: stateBytes,
          grapevine: {
            version: gateway.version,
            schemaVersion,
            datacenter: gateway.datacenter,
            node: gateway.nodeName,
            nodeId: gateway.nodeId,
            notes,
            mirrored,
          },
        },
        serverAddress(gateway),
        Buffer.from(encode([serverAddress(gateway)])).toString('base64'),
      );
      return readThenRemove(
        writeArchive({ meta, stateFile, stateBytes, modifiedAt: new Date(takenMs) }),
        workDirectory,
      );
    } catch (error) {
      await removeWorkDirectory(workDirectory);
      throw error;
    }
  }

  /** By default this gateway restores all of it. */
  async restore(
    archive: AsyncIterable<Uint8Array>,
    restorer: Restorer = async ({ open }) => [await (await open()).restore()],
  ): Promise<RestoreResult> {
    if (this.#restoring) return refusedRestore('another snapshot is being restored');
    this.#restoring = true;
    let workDirectory: string | undefined;
    try {
      workDirectory = newWorkDirectory(this.#options.directory);
      return await this.#restoreFrom(archive, workDirectory, restorer);
    } finally {
      this.#restoring = false;
      if (workDirectory !== undefined) await removeWorkDirectory(workDirectory);
    }
  }

  /** Returns the index of the copy. */
  async #copy(workDirectory: string, stateFile: string): Promise<number> {
    const { database, gateway, highestIndex } = this.#options;
    const { usedBytes, freeBytes } = database.size();
    // The raw copy has holes for free pages, and on Windows those take room.
    await expectRoom(workDirectory, 2 * usedBytes + (process.platform === 'win32' ? freeBytes : 0));
    const raw = join(workDirectory, 'raw');
    await database.backup(raw);
    const index = highestIndex();
    try {
      await scheduler.run('verifying an archive', verifyRows(raw));
      await copyWithoutDeleted(raw, stateFile);
    } catch (error) {
      if (damage(error) === undefined) throw error;
      throw new SnapshotFailure(
        `the database of ${gateway.nodeName} is damaged (${(error as Error).message}), so its archive could not be restored: ` +
          'save at another gateway, and see "A row is damaged" in docs/failures.md',
      );
    }
    await rm(raw);
    return index;
  }

  async #restoreFrom(
    archive: AsyncIterable<Uint8Array>,
    workDirectory: string,
    restorer: Restorer,
  ): Promise<RestoreResult> {
    const read = await readArchive(archive, workDirectory);
    if (!read.ok) return refusedRestore(read.error);
    const { meta, stateFile } = read.value;
    if (meta.grapevine === undefined) {
      return refusedRestore(
        "this is a snapshot of Consul, whose format is Consul's own: copy a running Consul with grapevine migrate",
      );
    }
    const { gateway, view } = this.#options;
    const { node: archiveNode, datacenter } = meta.grapevine;
    const notes = meta.grapevine.notes.map((note) => `when it was saved: ${note}`);
    if (datacenter !== gateway.datacenter)
      notes.push(`the archive is of datacenter ${datacenter}, and was restored into ${gateway.datacenter}`);
    let opened: OpenArchive | undefined;
    const open = async (): Promise<OpenArchive> => {
      opened = new OpenArchive(stateFile, archiveNode, this.#options);
      await opened.compare();
      notes.push(...leftOut(opened.state, view));
      return opened;
    };
    try {
      const parts = await restorer({ file: stateFile, archiveNode, open });
      return resultOf(parts, [...notes, ...sessionsLeftOut(must(opened).state, view)]);
    } catch (error) {
      return refusedRestore(failureText(error));
    } finally {
      opened?.close();
    }
  }
}

function resultOf(parts: readonly Restored[], notes: readonly string[]): RestoreResult {
  const sum = (name: 'written' | 'deleted'): number => parts.reduce((count, part) => count + part[name], 0);
  const spared = parts.flatMap((part) => part.spared);
  const named = spared.slice(0, sparedMax).map((key) => JSON.stringify(key));
  if (spared.length > sparedMax) named.push(plural(spared.length - sparedMax, 'more key'));
  return {
    kind: 'restored',
    written: sum('written'),
    deleted: sum('deleted'),
    notes: [
      ...notes,
      ...named.map((key) => `left alone, because a surviving session holds the lock: ${key}`),
    ],
  };
}

function refusedRestore(message: string): RestoreResult {
  return { kind: 'refused', message };
}

/**
 * Returns the stream and removes the working directory at its end, also when the reader stops early or closes it
 * without reading.
 */
function readThenRemove(
  stream: AsyncIterable<Uint8Array> & { destroy(): unknown },
  workDirectory: string,
): AsyncIterable<Uint8Array> {
  return {
    [Symbol.asyncIterator]() {
      const inner = stream[Symbol.asyncIterator]();
      const end = async (): Promise<void> => {
        stream.destroy();
        await removeWorkDirectory(workDirectory);
      };
      return {
        async next() {
          try {
            const result = await inner.next();
            if (result.done === true) await end();
            return result;
          } catch (error) {
            await end();
            throw error;
          }
        },
        async return() {
          await end();
          return { done: true, value: undefined };
        },
      };
    },
  };
}
