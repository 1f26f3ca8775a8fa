import { breakerFloor, tripsBreaker } from '../rules/breaker.ts';
import type { LeafState } from './leaf-state.ts';
import { NetLoss } from './net-loss.ts';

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
      leaf.lastHeldBack = undefined;
      leaf.index = 0;
      leaf.interrupt();
    }
    return asked.length > 0;
  }
}
