// The calls by which the owner of the root zone has another gateway restore its part.
//
// A call is repeated until its reply comes, and its number makes it run once. So a step may take as long as it needs, and the
// caller still notices within seconds that the other gateway has failed or restarted.

import { randomUUID } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { appendFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { deflate, inflate } from 'node:zlib';
import * as z from 'zod/mini';
import { must } from '../../src/kernel/assert.ts';
import { decode, encode } from '../../src/kernel/codec.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { noAnswerText } from '../../src/node/requests/calls.ts';
import { stages, type RestorePart } from '../../src/state/restore/parts.ts';
import type { Restored } from '../../src/state/restore/restore.ts';
import type { RunningFleet } from '../fleet/gossip-fleet.ts';
import { stateName } from './archive-format.ts';
import { behindText, catchUp } from './catch-up.ts';
import { OpenArchive, SnapshotFailure, type Target } from './open-archive.ts';
import { expectRoom, newWorkDirectory, removeWorkDirectory } from './work-directory.ts';

const chunkBytes = 1024 * 1024;
/** A call without a reply is repeated after this time. */
const repeatMs = 5000;
/** The sender gives up a step after this time, and the receiver drops an idle restore. */
const stepMsMax = 3_600_000;
/** One attempt to catch up lasts `rpc_hold_timeout`, and a large catalog may need longer to arrive. */
const catchUpAttempts = 8;

const texts = z.readonly(z.array(z.string()));
const stepForm = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('begin'), bytes: z.number() }),
  z.object({ kind: z.literal('chunk'), deflated: z.custom<Uint8Array>((each) => ArrayBuffer.isView(each)) }),
  z.object({ kind: z.literal('open'), archiveNode: z.string() }),
  z.object({ kind: z.literal('catch-up') }),
  z.object({
    kind: z.literal('restore'),
    part: z.object({ stage: z.enum(stages), ownerId: z.string(), zones: texts, owners: texts }),
  }),
  z.object({ kind: z.literal('end') }),
]);
const callForm = z.object({ id: z.string(), number: z.number(), step: stepForm });
const restoredForm = z.object({
  kind: z.literal('restored'),
  written: z.number(),
  deleted: z.number(),
  unchanged: z.number(),
  spared: texts,
});

type Step = z.infer<typeof stepForm>;

/** These calls share their service with the upload of a whole archive, whose calls begin with an ASCII character. */
export function isStepCall(body: Uint8Array): boolean {
  return (body[0] ?? 0) >= 0x80;
}

/** @throws SnapshotFailure */
export async function catchUpWithAll({ port }: RunningFleet): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const [behind] = await catchUp(port);
    if (behind === undefined) return;
    if (attempt === catchUpAttempts || !behind.zone.reachable) throw new SnapshotFailure(behindText(behind));
  }
}

/** The caller's side. Its methods throw `SnapshotFailure`. */
export class OtherOwner {
  readonly #fleet: RunningFleet;
  readonly #nodeId: string;
  readonly #id = randomUUID();
  #number = 0;

  constructor(fleet: RunningFleet, nodeId: string) {
    this.#fleet = fleet;
    this.#nodeId = nodeId;
  }

  /** Resolves when the other gateway has the state, and has verified it. */
  async send(file: string, archiveNode: string): Promise<void> {
    await this.#ask({ kind: 'begin', bytes: (await stat(file)).size });
    for await (const chunk of createReadStream(file, { highWaterMark: chunkBytes }))
      await this.#ask({ kind: 'chunk', deflated: await promisify(deflate)(chunk as Buffer, { level: 1 }) });
    await this.#ask({ kind: 'open', archiveNode });
  }

  async catchUp(): Promise<void> {
    await this.#ask({ kind: 'catch-up' });
  }

  async restore(part: RestorePart): Promise<Restored> {
    return restoredForm.parse(decode(await this.#ask({ kind: 'restore', part })));
  }

  /** If this does not arrive, the other gateway removes its copy after `stepMsMax`. */
  end(): void {
    this.#ask({ kind: 'end' }).catch(() => undefined);
  }

  async #ask(step: Step): Promise<Uint8Array> {
    const { port, machine } = this.#fleet;
    const body = encode({ id: this.#id, number: this.#number++, step });
    for (let waitedMs = 0; ; waitedMs += repeatMs) {
      const reply = await port.call(this.#nodeId, 'restore', body, repeatMs);
      if (reply.ok) return reply.body;
      if (reply.error !== noAnswerText || waitedMs >= stepMsMax || !machine.isReachable(this.#nodeId))
        throw new SnapshotFailure(`${machine.ownerName(this.#nodeId) ?? this.#nodeId}: ${reply.error}`);
    }
  }
}

/** The side that is called. A new restore replaces one whose caller is gone. */
export class OwnPart {
  readonly #fleet: RunningFleet;
  readonly #target: Target & { readonly directory: string };
  #last = { id: '', number: 0, reply: Promise.resolve<Uint8Array>(new Uint8Array()) };
  #idle: NodeJS.Timeout | undefined;
  #workDirectory: string | undefined;
  #archive: OpenArchive | undefined;

  constructor(fleet: RunningFleet, target: Target & { readonly directory: string }) {
    this.#fleet = fleet;
    this.#target = target;
  }

  serve(body: Uint8Array): Promise<Uint8Array> {
    const { id, number, step } = callForm.parse(decode(body));
    const last = this.#last;
    if (id === last.id && number === last.number) return last.reply;
    if (id === last.id ? number < last.number : step.kind !== 'begin')
      throw new Error('it has restarted, or another restore has begun');
    clearTimeout(this.#idle);
    this.#idle = setTimeout(() => void this.#queue('', 0, { kind: 'end' }).catch(() => undefined), stepMsMax);
    this.#idle.unref();
    return this.#queue(id, number, step);
  }

  /** One step at a time: the archive must stay open while a command reads it. */
  #queue(id: string, number: number, step: Step): Promise<Uint8Array> {
    const reply = this.#last.reply.catch(errorText).then(async () => encode((await this.#run(step)) ?? null));
    this.#last = { id, number, reply };
    return reply;
  }

  async #run(step: Step): Promise<Restored | void> {
    const file = (): string => join(must(this.#workDirectory), stateName);
    switch (step.kind) {
      case 'begin':
        await this.#end();
        this.#workDirectory = newWorkDirectory(this.#target.directory);
        return expectRoom(this.#workDirectory, 2 * step.bytes);
      case 'chunk': {
        const bytes = await promisify(inflate)(step.deflated, { maxOutputLength: chunkBytes });
        return appendFile(file(), bytes, { mode: 0o600 });
      }
      case 'open':
        this.#archive = new OpenArchive(file(), step.archiveNode, this.#target);
        await this.#archive.compare();
        return undefined;
      case 'catch-up':
        return catchUpWithAll(this.#fleet);
      case 'restore':
        return must(this.#archive).restore(step.part);
      case 'end':
        return this.#end();
    }
  }

  async #end(): Promise<void> {
    const workDirectory = this.#workDirectory;
    this.#archive?.close();
    this.#archive = this.#workDirectory = undefined;
    if (workDirectory !== undefined) await removeWorkDirectory(workDirectory);
  }
}
