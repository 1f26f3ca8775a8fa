import type { Steps } from '../../../src/kernel/steps.ts';
import { mergedChecks } from '../../../src/state/catalog/reads.ts';
import { nodeValue } from '../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { ScannedRow, Snapshot } from '../../../src/state/store.ts';
import type { NodeValue } from '../../../src/state/values.ts';
import { eachLive } from '../../wire/stepped-answer.ts';

// Parts of the responses that read the whole catalog, in a step for each row.

export interface Scanned<T> {
  readonly row: ScannedRow;
  readonly value: T;
}

/** The live nodes by their `catalogKey`. */
export function* nodesByKey(rows: Iterable<ScannedRow>): Steps<ReadonlyMap<string, Scanned<NodeValue>>> {
  const nodes = new Map<string, Scanned<NodeValue>>();
  yield* eachLive(rows, (row) => void nodes.set(row.key, { row, value: nodeValue(row) }));
  return nodes;
}

/** The live rows by `groupOf`. */
export function* grouped(
  rows: Iterable<ScannedRow>,
  groupOf: (row: ScannedRow) => string,
): Steps<ReadonlyMap<string, readonly ScannedRow[]>> {
  const groups = new Map<string, ScannedRow[]>();
  yield* eachLive(rows, (row) => {
    const name = groupOf(row);
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [row]);
    else group.push(row);
  });
  return groups;
}

/** All check rows, ordered by node and id. The serfHealth that membership gives a gateway replaces a registered one. */
export function scanChecks(view: Snapshot): Iterable<ScannedRow> {
  return mergedChecks(view.scanLive(Kind.check), view.scan(Kind.memberHealth));
}
