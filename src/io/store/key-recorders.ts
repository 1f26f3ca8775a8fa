import type { Kind } from '../../state/kinds.ts';
import type { KeyRecorder } from '../../state/store.ts';

/** The recorders of one store: see `ReadView.recordKeys`. */
export class KeyRecorders {
  readonly #open = new Map<Set<string>, Kind>();

  /** `unflushed`: keys that were written, but that readers do not see yet. */
  open(kind: Kind, unflushed?: Iterable<string>): KeyRecorder {
    const keys = new Set(unflushed);
    this.#open.set(keys, kind);
    return { keys, close: () => this.#open.delete(keys) };
  }

  written(kind: Kind, key: string): void {
    for (const [keys, recorded] of this.#open) if (recorded === kind) keys.add(key);
  }
}
