import { damage, openArchiveDatabase } from '../../src/io/store/sqlite/archive-database.ts';
import type { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { Command, CommandOutcome, Propose } from '../../src/state/command.ts';
import { ArchiveDiff } from '../../src/state/restore/archive-diff.ts';
import type { RestorePart } from '../../src/state/restore/parts.ts';
import type { Restored } from '../../src/state/restore/restore.ts';
import type { ReadView } from '../../src/state/store.ts';
import { notOwnedText } from '../wire/refusal-reply.ts';

/** A save or a restore cannot go on. The message is for the operator. */
export class SnapshotFailure extends Error {
  override readonly name = 'SnapshotFailure';
}

/** What to tell the operator of an error. @throws the error, if it is a defect */
export function failureText(error: unknown): string {
  const text = error instanceof SnapshotFailure ? error.message : damage(error);
  if (text === undefined) throw error;
  return text;
}

export interface Target {
  readonly gateway: { readonly nodeName: string };
  readonly propose: Propose;
  readonly view: ReadView;
}

/** @throws SnapshotFailure if the command is refused */
export async function carryOut(propose: Propose, command: Command): Promise<CommandOutcome> {
  const outcome = await new Promise<CommandOutcome>((resolve) => propose(command, resolve));
  if (outcome.kind === 'refused') throw new SnapshotFailure(outcome.message);
  if (outcome.kind === 'not-owned') throw new SnapshotFailure(notOwnedText(outcome));
  return outcome;
}

/** The state of an archive at a gateway that restores it, or a part of it. Errors are for `failureText`. */
export class OpenArchive {
  readonly state: SqliteStore;
  readonly #target: Target;
  readonly #archiveNode: string;
  #diff: ArchiveDiff | undefined;

  constructor(file: string, archiveNode: string, target: Target) {
    const opened = openArchiveDatabase(file);
    if (!opened.ok) throw new SnapshotFailure(opened.error);
    this.state = opened.value;
    this.#archiveNode = archiveNode;
    this.#target = target;
  }

  /** Reads all rows, so that damage shows before anything changes. */
  async compare(): Promise<ArchiveDiff> {
    if (this.#diff === undefined) {
      this.#diff = new ArchiveDiff(this.state, this.#target.view);
      await scheduler.run('comparing an archive', this.#diff.compare());
    }
    return this.#diff;
  }

  async restore(part?: RestorePart): Promise<Restored> {
    const { propose, gateway } = this.#target;
    const diff = part === undefined || part.stage === 'keys' ? await this.compare() : undefined;
    const outcome = await carryOut(propose, {
      kind: 'restore',
      archive: this.state,
      ownNode: gateway.nodeName,
      archiveNode: this.#archiveNode,
      ...(diff && { diff }),
      ...(part && { part }),
    });
    // A comparison serves once, and this gateway may act for a second owner.
    diff?.close();
    if (diff !== undefined) this.#diff = undefined;
    return outcome as Restored;
  }

  close(): void {
    this.#diff?.close();
    this.state.close();
  }
}
