import { registersPerEntryMax } from '../../crdt/log-entry.ts';
import { must } from '../../kernel/assert.ts';
import type { Instant } from '../../kernel/instant.ts';
import type { Steps } from '../../kernel/steps.ts';
import type { Command, CommandOutcome } from '../../state/command.ts';
import type { UnfinishedKeys } from '../../state/groups.ts';
import { Kind } from '../../state/kinds.ts';
import type { ManyKeys } from '../../state/kv/many-keys.ts';
import type { Txn } from '../../state/kv/txn.ts';
import type { Restore } from '../../state/restore/restore.ts';
import { keysBelow, scanKeys } from '../../state/scan-rows.ts';
import type { ReadView } from '../../state/store.ts';
import type { Effect, Input, Pool } from '../machine-port.ts';
import type { Replica } from './replica.ts';
import type { Swim } from '../../swim/swim.ts';

/** Deleting a tree of this many keys takes about 10 ms. */
const largeTreeKeys = 500;
/** A scan needs more pages for fewer keys only if their values are large. Those are slow to delete too. */
const largeTreePages = 8;
/** The tombstones of a group's batch must fit into one message. */
const largeTreeNameChars = 1024 * 1024;

export type Decided = (outcome: CommandOutcome, now: Instant) => void;

export interface LargeCommandsOptions {
  readonly replica: Replica;
  /** Why the gateway cannot decide a command now, whoever owns its keys. */
  readonly refusal: (command: Command) => CommandOutcome | undefined;
  /** See `FleetClock.read`. */
  readonly fleetTime: (now: Instant) => Instant;
  readonly swim: (pool: Pool) => Swim | undefined;
  /** See `LogRemoval.marked`. */
  readonly marked: <T extends Effect>(effect: T) => T;
}

/**
 * Commands that write very many registers: a restore, and the deletion of a large tree. They are not decided in the batch that
 * brought them. The drive loop gives each a transaction of its own, in which it pauses for readers.
 *
 * SQLite cannot pause in a commit or a checkpoint, so a second thread runs the statements (src/io/store/sqlite/sliced.ts). Several
 * commits would let writers continue too, but a reader or a crash could then find half a restore.
 */
export class LargeCommands {
  readonly #options: LargeCommandsOptions;
  readonly #waiting: { readonly command: Command; readonly done: Decided }[] = [];

  constructor(options: LargeCommandsOptions) {
    this.#options = options;
  }

  get isWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** Keeps the command for `decideNext` if it is large and would not be refused now. Returns whether it keeps it. */
  postpone(command: Command, done: Decided): boolean {
    const { replica, refusal } = this.#options;
    const trees = deletedTrees(command);
    const isRestore = command.kind === 'restore';
    if (!isRestore && trees.length === 0) return false;
    if (refusal(command) !== undefined || replica.refusal(command) !== undefined) return false;
    if (!isRestore && !haveManyKeys(replica.view, trees)) return false;
    this.#waiting.push({ command, done });
    return true;
  }

  /** The machine must get no input until these steps have ended, and listeners have received all the keys that they return. */
  *decideNext(wall: Instant): Steps<ManyKeys | undefined> {
    const now = this.#options.fleetTime(wall);
    const { command, done } = must(this.#waiting.shift());
    const { replica, refusal } = this.#options;
    const refused = refusal(command);
    const { outcome, keys } = refused ? { outcome: refused } : yield* replica.stepWithPauses(command, now);
    done(outcome, now);
    return keys;
  }

  /**
   * The acknowledgements of the probes in an input that has to wait, so that no member takes this gateway for failed. Changes
   * nothing.
   */
  *acksTo(input: Input): Iterable<Extract<Effect, { kind: 'send' }>> {
    if (input.kind !== 'received') return;
    const { pool, from: to } = input;
    for (const { family, body: ping } of input.messages) {
      if (family !== 'swim' || ping.kind !== 'ping') continue;
      const body = this.#options.swim(pool)?.bareAck(ping);
      const channel = ping.stream ? 'stream' : 'packet';
      if (body === undefined) continue;
      yield this.#options.marked({ kind: 'send', pool, to, channel, bulk: false, message: { family, body } });
    }
  }
}

export function deletedTrees(command: Command): readonly string[] {
  if (command.kind === 'kv-delete-tree') return [command.prefix];
  if (command.kind !== 'txn') return [];
  return command.ops.flatMap((op) => (op.kind === 'kv' && op.verb === 'delete-tree' ? [op.key] : []));
}

export function haveManyKeys(view: ReadView, prefixes: readonly string[], many = largeTreeKeys): boolean {
  let [keys, nameChars] = [0, 0];
  return prefixes.some((prefix) => {
    let pages = 0;
    for (const page of scanKeys(view, keysBelow(prefix))) {
      keys += page.length;
      for (const { key } of page) nameChars += key.length;
      if (keys >= many || nameChars >= largeTreeNameChars || ++pages >= largeTreePages) return true;
    }
    return false;
  });
}

/** The keys of a command that may fill several log entries, which other gateways merge one by one. Undefined if it fits into one. */
export function keysOfSeveralEntries(view: ReadView, command: Command): UnfinishedKeys | undefined {
  if (command.kind === 'restore') return keysOfRestore(command);
  if (command.kind === 'session-destroy') {
    const isMany = view.keysByIndex(Kind.kv, command.id).length >= registersPerEntryMax;
    return isMany ? { prefixes: [], keys: [], sessions: [command.id] } : undefined;
  }
  const prefixes = deletedTrees(command);
  if (prefixes.length === 0) return undefined;
  const keys = command.kind === 'txn' ? namedKeys(command) : [];
  const others = command.kind === 'txn' ? command.ops.length : 0;
  return haveManyKeys(view, prefixes, registersPerEntryMax - others)
    ? { prefixes, keys, sessions: [] }
    : undefined;
}

/** A restore without parts changes all keys of its owner and the catalog. A part changes one of the two. */
export function keysOfRestore({ part }: Restore): UnfinishedKeys {
  const prefixes = part === undefined || part.stage === 'keys' ? [''] : [];
  return { prefixes, keys: [], sessions: [], ...(part?.stage !== 'keys' && { catalog: true }) };
}

export function namedKeys({ ops }: Txn): readonly string[] {
  return [...new Set(ops.flatMap((op) => (op.kind === 'kv' && !op.verb.endsWith('-tree') ? [op.key] : [])))];
}
