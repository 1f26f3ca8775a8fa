import { breakerFloor, tripsBreaker } from '../rules/breaker.ts';
import type { LeafState } from './leaf-state.ts';

/** The mass-delete breaker of a rule. It delays an unusually large number of deletions until an operator allows or forbids them. */
export class DeleteBreaker {
  readonly #leaves: () => readonly LeafState[];
  readonly #losses: NetLoss;

  constructor(leaves: () => readonly LeafState[], monoMs: () => number) {
    this.#leaves = leaves;
    this.#losses = new NetLoss(monoMs);
  }

  /** Whether so many deletes of a leaf may go ahead. `live`: keys that the leaf has here. */
  mayDelete(leaf: LeafState, deletes: number, creates: number, live: number): boolean {
    const isAllowed = leaf.allowed > 0 && deletes <= leaf.allowed + breakerFloor;
    if (deletes > 0 && !isAllowed) {
      if (tripsBreaker(deletes, live)) return false;
      const all = this.#leaves().reduce((sum, other) => sum + other.items, 0);
      if (tripsBreaker(this.#losses.with(deletes - creates), Math.max(all, live))) return false;
    }
    // The loss is counted now, because other leaves are judged before these deletions are committed.
    if (!isAllowed) this.#losses.add(deletes - creates);
    return true;
  }

  /** An operator allows or forbids the deletes that are held back below a prefix. False: there are none. */
  answer(prefix: string, allow: boolean): boolean {
    // Deletes that were forbidden may be allowed later.
    const asked = this.#leaves().filter(
      (leaf) =>
        (leaf.question !== undefined || (allow && leaf.denied.size > 0)) && leaf.prefix.startsWith(prefix),
    );
    for (const leaf of asked) {
      if (allow) {
        leaf.allowed = (leaf.question?.deletes ?? 0) + leaf.denied.size;
        leaf.denied = new Set();
        this.#losses.forgive();
      } else {
        leaf.denied = new Set(leaf.question?.keys ?? []);
      }
      leaf.question = undefined;
      leaf.lastDelayed = undefined;
      leaf.index = 0;
      leaf.interrupt();
    }
    return asked.length > 0;
  }
}

/** Losses are remembered for a minute, second by second. Guess. */
const windowMs = 60_000;
const piecesMax = 60;

/**
 * How many more keys were deleted than created in the last minute, over all leaves. Without this sum, a Consul that has lost all
 * keys would pass the breaker one small leaf at a time. A queue, whose keys come and go, does not trip it.
 */
class NetLoss {
  readonly #monoMs: () => number;
  #pieces: { readonly fromMs: number; loss: number }[] = [];

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  add(loss: number): void {
    if (loss === 0) return;
    const now = this.#monoMs();
    const last = this.#pieces.at(-1);
    if (last !== undefined && now - last.fromMs < windowMs / piecesMax) last.loss += loss;
    else this.#pieces.push({ fromMs: now, loss });
    this.#pieces = this.#pieces.filter(({ fromMs }) => now - fromMs < windowMs);
  }

  /** The loss with `more` deletes. Keys that were created before others were deleted do not make up for these. */
  with(more: number): number {
    const now = this.#monoMs();
    let sum = 0;
    for (const { fromMs, loss } of this.#pieces) if (now - fromMs < windowMs) sum = Math.max(0, sum + loss);
    return Math.max(0, sum + more);
  }

  /** To be called when an operator allowed the deletes. */
  forgive(): void {
    this.#pieces = [];
  }
}
