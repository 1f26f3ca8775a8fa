import type { Instant } from '../kernel/instant.ts';
import type { Command } from '../state/command.ts';
import { isReadOnly } from '../state/kv/txn.ts';

/** When no message has come for this long after the start, no other gateway is there. */
const silenceMsMax = 1000;
/** How long the check waits at most for other gateways, and for entries that a restored backup lacks. */
const waitMsMax = 5000;

/** Why a gateway decides nothing before the check is over. */
export const startingText =
  'it has just started, and first asks the other gateways how far they have its log';

export interface StartupCheckOptions {
  /** No other gateway was known to live when this one stopped. */
  readonly alone: boolean;
  readonly startMs: number;
  /** Whether all live gateways have reported how far they have this gateway's log. */
  readonly isHeadKnown: () => boolean;
  /** Whether a live gateway was asked for that, and has not reported it. */
  readonly isHeadAwaited: () => boolean;
}

/**
 * - `unconfirmed`: a live gateway has not reported how far it has this gateway's log;
 * - `caught-up`: the database was a restored backup, and what it lacked is back, or did not come in time.
 */
export type StartupCheckResult = 'passed' | 'unconfirmed' | 'caught-up';

/**
 * Keeps a gateway from logging anything after a start until all live gateways have reported how far they have its log.
 *
 * Its database may be a restored backup. Then others have entries under the next seqs of its log, and new entries under
 * the same seqs could not be told from those. One report is not enough, since the last entries may have reached a
 * single gateway. Gateways that do not answer probes either are not waited for. Where a live one does not report in
 * time, the gateway must go on under a new origin.
 */
export class StartupCheck {
  readonly #options: StartupCheckOptions;
  #isOver: boolean;
  #hasHeard = false;
  /** Set once the database turned out to be a restored backup. */
  #catchUp: { readonly dueMs: number; readonly isDone: () => boolean } | undefined;

  constructor(options: StartupCheckOptions) {
    this.#options = options;
    this.#isOver = options.alone;
  }

  /** Whether the gateway may log. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** When `update` must be called at the latest; Infinity once the check is over. */
  get nextMs(): number {
    if (this.#isOver) return Infinity;
    if (this.#catchUp !== undefined) return this.#catchUp.dueMs;
    return this.#options.startMs + (this.#hasHeard ? waitMsMax : silenceMsMax);
  }

  /** At the end of a batch: answers the result if the check is over now, and was not before. */
  update({ monoMs }: Instant): StartupCheckResult | undefined {
    if (this.#isOver) return undefined;
    const { isHeadKnown, isHeadAwaited } = this.#options;
    const isLate = monoMs >= this.nextMs;
    if (!isLate && !(this.#catchUp?.isDone ?? isHeadKnown)()) return undefined;
    this.#isOver = true;
    if (this.#catchUp !== undefined) return 'caught-up';
    return isLate && this.#hasHeard && isHeadAwaited() ? 'unconfirmed' : 'passed';
  }

  /** A message came from another gateway. */
  heard(): void {
    this.#hasHeard = true;
  }

  /**
   * The database is a restored backup: the gateway waits until `isDone`, when the entries that it lacks are back. By
   * one of them it may have granted a zone to another gateway.
   */
  catchUp({ monoMs }: Instant, isDone: () => boolean): void {
    this.#isOver = false;
    this.#catchUp = { dueMs: monoMs + waitMsMax, isDone };
  }
}

/** Whether carrying out a command may put an entry into the log. */
export function mayLog(command: Command): boolean {
  switch (command.kind) {
    case 'local':
    case 'member-health':
    case 'collect-tombstones':
      return false;
    case 'txn':
      return !isReadOnly(command);
    default:
      return true;
  }
}
