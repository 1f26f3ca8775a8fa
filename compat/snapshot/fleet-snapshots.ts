import type { Log } from '../../src/io/host/logging.ts';
import type { RunningFleet } from '../fleet/gossip-fleet.ts';
import type { Demand } from '../wire/freshness.ts';
import { catchUp, catchUpForSave } from './catch-up.ts';
import { failureText } from './open-archive.ts';
import { isStepCall, OwnPart } from './other-owner.ts';
import { RestoreAtOwner } from './restore-at-owner.ts';
import { ownersProblem, restoreInParts } from './restore-in-parts.ts';
import type { Refused, RestoreResult, SnapshotPort } from './snapshot-port.ts';
import { Snapshots, type SnapshotsOptions } from './snapshots.ts';

export interface FleetSnapshotsOptions extends SnapshotsOptions {
  readonly log: Log;
  /** See `GrapevineMeta.mirrored`. */
  readonly mirrored: () => Promise<readonly string[]>;
}

/** Saves and restores at any gateway of a fleet. */
export class FleetSnapshots implements SnapshotPort {
  readonly #fleet: RunningFleet;
  readonly #options: FleetSnapshotsOptions;
  readonly #here: Snapshots;
  readonly #atOwner: RestoreAtOwner;
  readonly #ownPart: OwnPart;

  constructor(fleet: RunningFleet, options: FleetSnapshotsOptions) {
    this.#fleet = fleet;
    this.#options = options;
    this.#here = new Snapshots(options);
    this.#ownPart = new OwnPart(fleet, options);
    this.#atOwner = new RestoreAtOwner(fleet, (archive) =>
      this.#here.restore(archive, (unpacked) => {
        options.log.info({ saved_by: unpacked.archiveNode }, 'restoring a snapshot');
        return restoreInParts(fleet, unpacked);
      }),
    );
  }

  async save(consistency: Demand['consistency']): Promise<AsyncIterable<Uint8Array> | Refused> {
    const { port } = this.#fleet;
    const asks = consistency !== 'stale';
    const mirrored = asks ? await this.#options.mirrored() : [];
    // Logins, and what is copied from Consul, are in the logs of gateways that need own no zone.
    const [notes, others] = await Promise.all([
      catchUpForSave(port, consistency),
      asks ? port.confirm({ kind: 'sessions' }) : undefined,
    ]);
    if (!notes.ok) return { kind: 'refused', message: notes.error };
    const silent =
      others?.kind === 'unconfirmed' ? [`${others.owner} did not confirm its writes (${others.reason})`] : [];
    try {
      return await this.#here.save([...notes.value, ...silent], silent.length === 0 ? mirrored : []);
    } catch (error) {
      const message = failureText(error);
      this.#options.log.error(`no snapshot was saved: ${message}`);
      return { kind: 'refused', message };
    }
  }

  async restore(archive: AsyncIterable<Uint8Array>): Promise<RestoreResult> {
    const { log } = this.#options;
    const message = ownersProblem(this.#fleet);
    const result: RestoreResult =
      message === undefined ? await this.#atOwner.restore(archive) : await refuseAfter(archive, message);
    if (result.kind === 'refused') {
      log.warn({ reason: result.message }, 'a snapshot was not restored');
      return result;
    }
    log.info({ written: result.written, deleted: result.deleted }, 'restored a snapshot');
    for (const note of result.notes) log.info({ note }, 'about the restored snapshot');
    // So that the client's next read at this gateway shows the restore.
    await catchUp(this.#fleet.port);
    return result;
  }

  /** Responds to a call of another gateway. */
  serve(body: Uint8Array): Promise<Uint8Array> {
    return isStepCall(body) ? this.#ownPart.serve(body) : this.#atOwner.serve(body);
  }
}

/** A client that is still sending would get a broken connection in place of the message. */
async function refuseAfter(upload: AsyncIterable<Uint8Array>, message: string): Promise<Refused> {
  for await (const _ of upload);
  return { kind: 'refused', message };
}
