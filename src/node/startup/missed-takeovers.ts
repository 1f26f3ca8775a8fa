import type { ReadView } from '../../state/store.ts';
import { readGrants } from '../../state/zones/zones.ts';

/** The terms of all takeovers that this replica knows, highest first. */
export function takeoverTerms(view: ReadView): readonly number[] {
  return readGrants(view)
    .flatMap(({ cause, term }) => (cause === 'taken-over' ? term : []))
    .toSorted((a, b) => b - a);
}

/**
 * The takeovers that other gateways have reported to a starting one. Only a takeover ends an ownership without the owner's
 * knowledge, so a gateway that lacks one may believe that it still owns a zone.
 */
export class MissedTakeovers {
  readonly #view: ReadView;
  readonly #isLive: (nodeId: string) => boolean;
  /** By the node id of the reporting gateway, until they have arrived. */
  readonly #reported = new Map<string, readonly number[]>();

  constructor(view: ReadView, isLive: (nodeId: string) => boolean) {
    this.#view = view;
    this.#isLive = isLive;
  }

  reported(by: string, terms: readonly number[]): void {
    this.#reported.set(by, terms);
  }

  /** Whether a live gateway has one that this gateway lacks. */
  get areAwaited(): boolean {
    if (this.#reported.size === 0) return false;
    const known = new Set(takeoverTerms(this.#view));
    for (const [by, terms] of this.#reported)
      if (terms.every((term) => known.has(term))) this.#reported.delete(by);
    return [...this.#reported.keys()].some(this.#isLive);
  }
}
