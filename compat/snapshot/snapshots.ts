import { mkdirSync, mkdtempSync, rmdirSync, rmSync } from 'node:fs';
import { rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { damage, openArchiveDatabase } from '../../src/io/store/sqlite/archive-database.ts';
import { schemaVersion } from '../../src/io/store/sqlite/open.ts';
import { encode } from '../../src/kernel/codec.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { ArchiveDiff } from '../../src/state/restore/archive-diff.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { Command, CommandOutcome, Propose } from '../../src/state/command.ts';
import type { GatewayFacts } from '../routes/context.ts';
import { serverAddress } from '../routes/operator/server-address.ts';
import { notOwnedText } from '../wire/refusal-reply.ts';
import { renderMeta, stateName } from './archive-format.ts';
import { readArchive } from './archive-reader.ts';
import { writeArchive } from './archive-writer.ts';
import type { RestoreResult, SnapshotPort } from './snapshot-port.ts';

export interface SnapshotsOptions {
  /** Copies the running database to a file. */
  readonly backup: (file: string) => Promise<void>;
  /** Directory for temporary files, on the same disk as the data. Emptied at the start. */
  readonly directory: string;
  readonly gateway: GatewayFacts;
  readonly highestIndex: () => number;
  readonly propose: Propose;
  readonly nowMs: () => number;
  readonly view: ReadView;
}

/** Saves and restores archives of a running gateway. Only one restore runs at a time. */
export class Snapshots implements SnapshotPort {
  readonly #options: SnapshotsOptions;
  #restoring = false;

  constructor(options: SnapshotsOptions) {
    this.#options = options;
    // Removes what an earlier process left after a crash.
    rmSync(options.directory, { recursive: true, force: true });
  }

  async save(): Promise<AsyncIterable<Uint8Array>> {
    const { gateway, highestIndex, nowMs } = this.#options;
    const place = this.#newPlace();
    try {
      const stateFile = join(place, stateName);
      const takenMs = nowMs();
      await this.#options.backup(stateFile);
      const index = highestIndex();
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
          },
        },
        serverAddress(gateway),
        Buffer.from(encode([serverAddress(gateway)])).toString('base64'),
      );
      return readThenRemove(
        writeArchive({ meta, stateFile, stateBytes, modifiedAt: new Date(takenMs) }),
        place,
      );
    } catch (error) {
      await removePlace(place);
      throw error;
    }
  }

  async restore(archive: AsyncIterable<Uint8Array>): Promise<RestoreResult> {
    if (this.#restoring) return refusedRestore('another snapshot is being restored');
    this.#restoring = true;
    let place: string | undefined;
    try {
      place = this.#newPlace();
      return await this.#restoreFrom(archive, place);
    } finally {
      this.#restoring = false;
      if (place !== undefined) await removePlace(place);
    }
  }

  /**
   * Creates a working directory. Synchronous, so that `removePlace` cannot remove the parent between the two calls.
   */
  #newPlace(): string {
    mkdirSync(this.#options.directory, { recursive: true, mode: 0o700 });
    return mkdtempSync(join(this.#options.directory, 'work-'));
  }

  async #restoreFrom(archive: AsyncIterable<Uint8Array>, place: string): Promise<RestoreResult> {
    const read = await readArchive(archive, place);
    if (!read.ok) return refusedRestore(read.error);
    const { meta, stateFile } = read.value;
    if (meta.grapevine === undefined) {
      return refusedRestore(
        "this is a snapshot of Consul, whose format is Consul's own: copy a running Consul with grapevine migrate",
      );
    }
    const { gateway, propose, view } = this.#options;
    const opened = openArchiveDatabase(stateFile);
    if (!opened.ok) return refusedRestore(opened.error);
    let diff: ArchiveDiff | undefined;
    try {
      diff = new ArchiveDiff(opened.value, view);
      await scheduler.run('comparing an archive', diff.compare());
      const command: Command = {
        kind: 'restore',
        archive: opened.value,
        diff,
        ownNode: gateway.nodeName,
        archiveNode: meta.grapevine.node,
      };
      return resultOf(await new Promise<CommandOutcome>((resolve) => propose(command, resolve)));
    } catch (error) {
      const problem = damage(error);
      if (problem === undefined) throw error;
      return refusedRestore(problem);
    } finally {
      diff?.close();
      opened.value.close();
    }
  }
}

function resultOf(outcome: CommandOutcome): RestoreResult {
  switch (outcome.kind) {
    case 'restored':
      return outcome;
    case 'refused':
      return refusedRestore(outcome.message);
    case 'not-owned':
      return refusedRestore(notOwnedText(outcome));
    default:
      return refusedRestore(`unexpected outcome ${outcome.kind}`);
  }
}

/** Removes a working directory, and its parent if that is empty then. */
async function removePlace(place: string): Promise<void> {
  await rm(place, { recursive: true, force: true });
  try {
    rmdirSync(dirname(place));
  } catch {
    // The parent is not empty.
  }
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
  place: string,
): AsyncIterable<Uint8Array> {
  return {
    [Symbol.asyncIterator]() {
      const inner = stream[Symbol.asyncIterator]();
      const end = async (): Promise<void> => {
        stream.destroy();
        await removePlace(place);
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
