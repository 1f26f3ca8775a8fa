import type { Steps } from '../../kernel/steps.ts';
import { compareUtf8 } from '../../kernel/utf8-order.ts';
import type { Kind } from '../../state/kinds.ts';
import type { Projected, Projection, Row, Snapshot } from '../../state/store.ts';
import { SortedMap } from './sorted-map.ts';

/** Each write is noted in all projections of its kind. A large service has two. */
const projectionsMax = 64;

/** A projection that nobody reads is dropped once this many keys more than it has were written. */
const staleKeysSpare = 1000;

/** `items` shows the newest state of the store, except at `staleKeys`. It is never changed: readers may still have it. */
interface Kept {
  readonly kind: Kind;
  readonly items: SortedMap<string, unknown>;
  readonly staleKeys: Set<string>;
}

/** The cached projections of one store: see `Snapshot.project`. */
export class Projections {
  /** The least recently read first. */
  readonly #kept = new Map<string, Kept>();

  written(kind: Kind, key: string): void {
    this.#kept.forEach((kept, name) => {
      if (kept.kind !== kind) return;
      if (kept.staleKeys.add(key).size > kept.items.size + staleKeysSpare) this.#kept.delete(name);
    });
  }

  /** A snapshot differs from the newest state only at its written keys, whether it is older or newer than what is cached. */
  *read<T, R extends Pick<Row, 'key'>>(
    snapshot: Snapshot & { writtenKeys(kind: Kind): readonly string[] },
    { name, kind, rows, map }: Projection<T, R>,
  ): Steps<Projected<T>> {
    const kept = this.#kept.get(name);
    // A clone shares all nodes of the tree that it does not change.
    const items = (kept?.items.clone() ?? new SortedMap(undefined, compareUtf8)) as SortedMap<string, T>;
    const update = (key: string, row: R | Row | undefined): void => {
      const item = row && map(row);
      if (item === undefined) items.delete(key);
      else items.set(key, item);
    };
    if (kept === undefined) {
      for (const row of rows(snapshot)) yield update(row.key, row);
    } else {
      for (const key of new Set([...kept.staleKeys, ...snapshot.writtenKeys(kind)]))
        yield update(key, snapshot.get(kind, key));
    }
    this.#kept.delete(name);
    this.#kept.set(name, { kind, items, staleKeys: new Set(snapshot.writtenKeys(kind)) });
    for (const oldest of this.#kept.keys()) if (this.#kept.size > projectionsMax) this.#kept.delete(oldest);
    return items;
  }
}
