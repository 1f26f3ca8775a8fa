import type { Instant } from '../kernel/instant.ts';
import type { Steps } from '../kernel/steps.ts';
import { prefixEnd } from '../kernel/utf8-order.ts';
import type { Command, CommandOutcome } from '../state/command.ts';
import { Kind } from '../state/kinds.ts';
import type { ReadView } from '../state/store.ts';
import type { Effect, Input, Pool } from './machine-port.ts';
import type { Replica } from './replica.ts';
import type { Swim } from '../swim/swim.ts';

/** Deleting a tree of so many keys takes about 10 ms. */
const largeTreeKeys = 500;

export interface LargeCommandsOptions {
  readonly replica: Replica;
  /** Why the gateway cannot decide a command now, whoever owns its keys. */
  readonly refusal: (command: Command) => CommandOutcome | undefined;
  readonly swim: (pool: Pool) => Swim | undefined;
  /** See `LogRemoval.marked`. */
  readonly marked: <T extends Effect>(effect: T) => T;
}

/**
 * Commands that write very many registers: a restore, and the deletion of a large tree. They are not decided in the batch that
 * brought them. The drive loop gives each a transaction of its own, in which it pauses for readers.
 */
export class LargeCommands {
  readonly #options: LargeCommandsOptions;
  readonly #waiting: { readonly command: Command; readonly done: (outcome: CommandOutcome) => void }[] = [];

  constructor(options: LargeCommandsOptions) {
    this.#options = options;
  }

  get isWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** Keeps the command for `decideNext` if it is large, and answers whether it is. */
  postpone(command: Command, done: (outcome: CommandOutcome) => void): boolean {
    if (!isLarge(this.#options.replica.view, command)) return false;
    this.#waiting.push({ command, done });
    return true;
  }

  /** The machine must get no input until these steps have ended. */
  *decideNext(now: Instant): Steps<void> {
    const next = this.#waiting.shift();
    const { replica, refusal } = this.#options;
    next?.done(refusal(next.command) ?? (yield* replica.stepWithPauses(next.command, now)));
  }

  /** Answers to the probes in an input that has to wait, so that no member takes this one for failed. Changes nothing. */
  *acksTo(input: Input): Iterable<Extract<Effect, { kind: 'send' }>> {
    if (input.kind !== 'received') return;
    const { pool, from: to } = input;
    for (const { family, body: ping } of input.messages) {
      if (family !== 'swim' || ping.kind !== 'ping') continue;
      const body = this.#options.swim(pool)?.bareAck(ping);
      const lane = ping.stream ? 'stream' : 'packet';
      if (body === undefined) continue;
      yield this.#options.marked({ kind: 'send', pool, to, lane, bulk: false, message: { family, body } });
    }
  }
}

function isLarge(view: ReadView, command: Command): boolean {
  if (command.kind !== 'kv-delete-tree') return command.kind === 'restore';
  const scan = view.scanKeys(Kind.kv, command.prefix, prefixEnd(command.prefix));
  for (let keys = 0; keys < largeTreeKeys;) {
    const page = scan.next();
    if (page === undefined) return false;
    keys += page.length;
  }
  scan.close();
  return true;
}
