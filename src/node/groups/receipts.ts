import type { CommandOutcome } from '../../state/command.ts';
import { nodeIdForm } from '../../swim/member.ts';
import { bytes, fromBytes, hexId, list, nullable, struct, toBytes, uint } from '../../wire/schema.ts';
import { forwardedOutcome } from '../requests/outcome-schema.ts';

/** Names a forwarded command through all its repetitions. */
export interface CommandId {
  /** Node id of the gateway that forwards it. */
  readonly from: string;
  readonly number: number;
}

/** That a command was carried out. */
export interface Receipt extends CommandId {
  /** The encoded outcome; null where it is too large to keep. */
  readonly outcome: Uint8Array | null;
}

/** Vault writes by transactions, whose results must fit. */
const outcomeBytesMax = 4096;

export const receiptsSchema = list(
  struct<Receipt>({ from: hexId(nodeIdForm), number: uint(), outcome: nullable(bytes(outcomeBytesMax)) }),
  1 << 20,
);

/**
 * What a leader has done for forwarded commands whose sender may not know it yet (rule 11). Each slot carries all of them, so
 * a later leader responds to the repetition of a command instead of carrying it out again.
 */
export class Receipts {
  readonly #keepMs: number;
  /** Until this time the leader accepts repeated commands, and keeps the receipts of earlier leaders. */
  readonly #repeatsUntilMs: number;
  #inherited: ReadonlyMap<string, Receipt>;
  #own: { readonly receipt: Receipt; readonly untilMs: number }[] = [];
  /** By sender: it repeats no command with a lower number. */
  readonly #doneBelow = new Map<string, number>();

  /** `keepMs`: well above the time for which a sender repeats a command. */
  constructor(inherited: readonly Receipt[], keepMs: number, nowMs: number) {
    this.#keepMs = keepMs;
    this.#repeatsUntilMs = nowMs + keepMs;
    this.#inherited = new Map(inherited.map((receipt) => [keyOf(receipt), receipt]));
  }

  /** What became of a command in earlier ballots. `too-large`: it was carried out. `too-late`: its receipt may be gone. */
  find(id: CommandId, nowMs: number): CommandOutcome | 'not-taken' | 'too-large' | 'too-late' {
    if (nowMs >= this.#repeatsUntilMs) return 'too-late';
    const outcome = this.#inherited.get(keyOf(id))?.outcome;
    if (outcome === undefined) return 'not-taken';
    return outcome === null ? 'too-large' : fromBytes(forwardedOutcome, outcome, 'receipt');
  }

  /** `waitMs`: how long its sender waits. */
  add({ from, number }: CommandId, outcome: CommandOutcome, waitMs: number, nowMs: number): void {
    // The row of a key is not kept: it may be large, and the client's response does not include it.
    const kept = outcome.kind === 'kv' ? { kind: outcome.kind, applied: outcome.applied } : outcome;
    const encoded = toBytes(forwardedOutcome, kept);
    const receipt = { from, number, outcome: encoded.length > outcomeBytesMax ? null : encoded };
    this.#own.push({ receipt, untilMs: nowMs + Math.max(this.#keepMs, 2 * waitMs) });
  }

  confirm(from: string, doneBelow: number): void {
    this.#doneBelow.set(from, doneBelow);
  }

  /** The receipts that the next slot must carry. */
  kept(nowMs: number): readonly Receipt[] {
    if (nowMs >= this.#repeatsUntilMs) this.#inherited = new Map();
    const isDone = ({ from, number }: CommandId): boolean => number < (this.#doneBelow.get(from) ?? 0);
    this.#own = this.#own.filter(({ receipt, untilMs }) => nowMs < untilMs && !isDone(receipt));
    return [...this.#inherited.values(), ...this.#own.map(({ receipt }) => receipt)];
  }
}

function keyOf({ from, number }: CommandId): string {
  return `${from} ${number}`;
}
