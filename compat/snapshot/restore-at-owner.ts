import { randomUUID } from 'node:crypto';
import { PassThrough } from 'node:stream';
import { errorText } from '../../src/kernel/error-text.ts';
import type { RunningFleet } from '../fleet/gossip-fleet.ts';
import type { RestoreResult, SnapshotPort } from './snapshot-port.ts';

// An archive travels in calls. Each has the id of its upload, then bytes of the archive; a call without bytes is the last one.
// A reply is empty, or has the result as JSON.

const idBytes = 36;
/** How long one part may take, and how long the restore after the last part. */
const [partMsMax, restoreMsMax] = [60_000, 3_600_000];

interface Upload {
  readonly id: string;
  readonly archive: PassThrough;
  readonly result: Promise<RestoreResult>;
  readonly idle: NodeJS.Timeout;
}

/** Lets any gateway take a restore: it sends the archive on to the gateway that acts for the owner of the root zone. */
export class RestoreAtOwner {
  readonly #fleet: RunningFleet;
  readonly #here: SnapshotPort['restore'];
  #upload: Upload | undefined;

  constructor(fleet: RunningFleet, here: SnapshotPort['restore']) {
    this.#fleet = fleet;
    this.#here = here;
  }

  async restore(archive: AsyncIterable<Uint8Array>): Promise<RestoreResult> {
    const { machine, port } = this.#fleet;
    const ownerId = machine.replica.zones.find(({ prefix }) => prefix === '')?.ownerId ?? '';
    const to = machine.swim.memberById(machine.actorOf(ownerId) ?? '')?.facts;
    if (to === undefined || to.id === machine.nodeId) return this.#here(archive);
    const id = Buffer.from(randomUUID());
    const send = async (part: Uint8Array, waitMs: number): Promise<RestoreResult | undefined> => {
      const reply = await port.call(to.id, 'restore', Buffer.concat([id, part]), waitMs);
      if (!reply.ok) return refused(`${to.name} did not finish the restore (${reply.error}): repeat it`);
      return reply.body.length === 0
        ? undefined
        : (JSON.parse(Buffer.from(reply.body).toString()) as RestoreResult);
    };
    for await (const part of archive) {
      const result = part.length === 0 ? undefined : await send(part, partMsMax);
      if (result !== undefined) return result;
    }
    return (
      (await send(new Uint8Array(), restoreMsMax)) ?? refused(`${to.name} sent no result: repeat the restore`)
    );
  }

  /** Responds to a call of `restore` at another gateway. */
  async serve(body: Uint8Array): Promise<Uint8Array> {
    const id = Buffer.from(body.subarray(0, idBytes)).toString();
    const part = body.subarray(idBytes);
    const upload = (this.#upload ??= this.#begin(id));
    if (upload.id !== id) return Buffer.from(JSON.stringify(refused('another snapshot is being restored')));
    upload.idle.refresh();
    const taken = new Promise<undefined>((resolve) => {
      if (part.length > 0) upload.archive.write(part, (error) => error ?? resolve(undefined));
      else upload.archive.end();
    });
    const result = await Promise.race([upload.result, taken]);
    if (result === undefined) return new Uint8Array();
    clearTimeout(upload.idle);
    if (this.#upload === upload) this.#upload = undefined;
    return Buffer.from(JSON.stringify(result));
  }

  #begin(id: string): Upload {
    const archive = new PassThrough().on('error', () => undefined);
    const result = this.#here(archive).catch((error: unknown) => refused(errorText(error)));
    // The sender is gone. What has come is no whole archive, and is refused.
    const idle = setTimeout(() => {
      archive.end();
      this.#upload = undefined;
    }, partMsMax).unref();
    return { id, archive, result, idle };
  }
}

function refused(message: string): RestoreResult {
  return { kind: 'refused', message };
}
