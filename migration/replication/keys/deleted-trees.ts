import type { PartSet } from '../follow/part-set.ts';
import type { Look, LookOptions, Part } from '../follow/part.ts';
import type { ReplicationDeps } from '../deps.ts';
import type { KeyVersion } from '../reader/replication-reader.ts';
import type { LeafPart } from './leaf-part.ts';
import type { LeafTable } from './leaf-table.ts';

interface Witness extends KeyVersion {
  readonly leaf: LeafPart;
}

/** The rest after a look, for each key that it has asked about. That is about ten requests a second. */
const restMsPerKey = 1.5;

/**
 * Finds the deletion of a tree above a leaf. Consul keeps one tombstone for it, outside the leaf. If the leaf has an older tombstone
 * of its own, its index does not rise, and its watch stays silent.
 *
 * Such a deletion takes all siblings of the leaf, whose prefixes differ only in the last character. So one key that is unchanged,
 * and no younger than a key of each sibling, shows that there was none:
 *
 *     certs/e*   certs/eu/1, index 17   asked about: gone, so both keys are asked about, and both leaves probed
 *     certs/u*   certs/us/1, index 40
 */
export class DeletedTrees implements Part {
  readonly role = 'list';
  readonly table = 'keys';
  readonly waitIndex = 0;
  readonly probeBytes = 0;
  readonly bytes = 0;
  readonly #deps: ReplicationDeps;
  readonly #leaves: LeafTable;
  readonly #parts: PartSet;

  constructor(deps: ReplicationDeps, leaves: LeafTable, parts: PartSet) {
    this.#deps = deps;
    this.#leaves = leaves;
    this.#parts = parts;
  }

  /** It remembers nothing. */
  forget(): void {}

  async look(options: LookOptions): Promise<Look> {
    const { reader, limits } = this.#deps;
    const witnesses = this.#leaves.all.flatMap((leaf): Witness[] => {
      const witness = leaf.tree && leaf.prefix !== '' ? leaf.witness : undefined;
      return witness === undefined ? [] : [{ ...witness, leaf }];
    });
    const siblings = Map.groupBy(witnesses, parentOf);
    const oldest = [...siblings.values()].map((all) => all.reduce((a, b) => (b.index < a.index ? b : a)));
    const changed = await reader.changedKeys(oldest, options);
    const doubted = changed.flatMap((witness) => siblings.get(parentOf(witness)) ?? []);
    const found = doubted.length > changed.length ? await reader.changedKeys(doubted, options) : changed;
    await this.#parts.lookAt(found.map(({ leaf }) => leaf).filter((leaf) => !leaf.isPostponed));
    const restMs = Math.max(limits.restMs, restMsPerKey * oldest.length);
    return { isChanged: false, isCertain: true, bytes: 0, restMs };
  }
}

function parentOf({ leaf }: Witness): string {
  return leaf.prefix.slice(0, -1);
}
