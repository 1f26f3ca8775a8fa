import type { MigrationKind } from '../../src/state/migration/phases.ts';

interface Pause {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly over: Promise<void>;
  readonly end: () => void;
  timer: NodeJS.Timeout;
}

/**
 * The write pauses of cutovers and rollbacks at this gateway. Every pause ends by itself, because the gateway that requested it
 * may have failed. On the wire and in `migration.limits.hold`, a write pause is called a "hold".
 */
export class WritePauses {
  readonly #pauses = new Map<string, Pause>();

  /** Resolves when the pause that affects a key, a tree or the catalog is over. Undefined: writes are not paused. */
  pauseOf(of: MigrationKind, key: string): Promise<void> | undefined {
    if (this.#pauses.size === 0) return undefined;
    for (const pause of this.#pauses.values()) {
      // The deletion of a tree that contains the prefix must wait, too.
      if (pause.of === of && (key.startsWith(pause.prefix) || pause.prefix.startsWith(key)))
        return pause.over;
    }
    return undefined;
  }

  /**
   * Pauses writes below a prefix for at most `forMs`, and calls `onExpired` if nobody has released them by then. An existing pause
   * with this id is extended. Returns whether the pause is new.
   */
  begin(id: string, of: MigrationKind, prefix: string, forMs: number, onExpired: () => void): boolean {
    const timer = setTimeout(() => {
      if (this.release(id)) onExpired();
    }, forMs);
    const running = this.#pauses.get(id);
    if (running !== undefined) {
      clearTimeout(running.timer);
      running.timer = timer;
      return false;
    }
    let end = (): void => {};
    const over = new Promise<void>((resolve) => {
      end = resolve;
    });
    this.#pauses.set(id, { of, prefix, over, end, timer });
    return true;
  }

  /** Returns false if the pause had already ended. */
  release(id: string): boolean {
    const pause = this.#pauses.get(id);
    if (pause === undefined) return false;
    clearTimeout(pause.timer);
    this.#pauses.delete(id);
    pause.end();
    return true;
  }

  /** The ids of the pauses of exactly this rule. */
  idsOf(of: MigrationKind, prefix: string): readonly string[] {
    return [...this.#pauses]
      .filter(([, pause]) => pause.of === of && pause.prefix === prefix)
      .map(([id]) => id);
  }

  get size(): number {
    return this.#pauses.size;
  }

  releaseAll(): void {
    for (const id of [...this.#pauses.keys()]) this.release(id);
  }
}
