import type { MigrationKind } from '../../src/state/migration/phases.ts';

interface Hold {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly over: Promise<void>;
  readonly end: () => void;
  timer: NodeJS.Timeout;
}

/** Writes that wait while authority moves. A hold ends by itself: the gateway that ordered it may be gone. */
export class WriteHolds {
  readonly #holds = new Map<string, Hold>();

  /** Resolves when the hold on a key, on a tree or on the catalog is over; undefined: there is none. */
  held(of: MigrationKind, key: string): Promise<void> | undefined {
    // There nearly never is one.
    if (this.#holds.size === 0) return undefined;
    for (const hold of this.#holds.values()) {
      // A tree around the prefix is held with it.
      if (hold.of === of && (key.startsWith(hold.prefix) || hold.prefix.startsWith(key))) return hold.over;
    }
    return undefined;
  }

  /**
   * Holds writes below a prefix for `forMs` from now at most; calls `onExpired` if they were not released by then. Prolongs
   * the hold that has this id already. Answers whether there was none.
   */
  hold(id: string, of: MigrationKind, prefix: string, forMs: number, onExpired: () => void): boolean {
    const timer = setTimeout(() => {
      if (this.release(id)) onExpired();
    }, forMs);
    const held = this.#holds.get(id);
    if (held !== undefined) {
      clearTimeout(held.timer);
      held.timer = timer;
      return false;
    }
    let end = (): void => {};
    const over = new Promise<void>((resolve) => {
      end = resolve;
    });
    this.#holds.set(id, { of, prefix, over, end, timer });
    return true;
  }

  /** False: the hold was over already. */
  release(id: string): boolean {
    const hold = this.#holds.get(id);
    if (hold === undefined) return false;
    clearTimeout(hold.timer);
    this.#holds.delete(id);
    hold.end();
    return true;
  }

  get size(): number {
    return this.#holds.size;
  }

  releaseAll(): void {
    for (const id of [...this.#holds.keys()]) this.release(id);
  }
}
