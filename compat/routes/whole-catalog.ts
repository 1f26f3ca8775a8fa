import type { Steps } from '../../src/kernel/steps.ts';
import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import { nodeValue } from '../../src/state/catalog.ts';
import { distancesFrom, nearestFirst } from '../../src/state/coordinates.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView, ScannedRow } from '../../src/state/store.ts';
import type { NodeValue } from '../../src/state/values.ts';
import { each, eachLive, type JsonSteps, type OpenRows } from '../wire/stepped-answer.ts';
import type { Rendered, Selection } from './catalog-selection.ts';

// Parts of the answers that read the whole catalog, in a step for each row.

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
export function openChecks(open: OpenRows): Iterable<ScannedRow> {
  return mergedChecks(open(Kind.check), open(Kind.memberHealth)[Symbol.iterator]());
}

function* mergedChecks(
  registered: Iterable<ScannedRow>,
  members: Iterator<ScannedRow>,
): Iterable<ScannedRow> {
  let member = members.next();
  for (const row of registered) {
    let isReplaced = false;
    for (; member.done !== true && compareUtf8(member.value.key, row.key) <= 0; member = members.next()) {
      isReplaced = member.value.key === row.key && member.value.value !== null;
      yield member.value;
    }
    if (!isReplaced) yield row;
  }
  for (; member.done !== true; member = members.next()) yield member.value;
}

/** As `selected`. With `near` the caller depends on all coordinates, each of which is read when its step comes. */
export function* selectedInSteps(
  view: ReadView,
  { keep, near }: Selection,
  rows: Iterable<Rendered | undefined>,
): JsonSteps {
  const kept = each(rows, (row) => (row && keep?.(JSON.parse(row.json)) !== false ? row : undefined));
  const distanceOf = near === '' ? undefined : distancesFrom(view, near);
  if (distanceOf === undefined) {
    yield* each(kept, (row) => row?.json);
    return;
  }
  const measured: { readonly item: string; readonly distance: number }[] = [];
  yield* each(kept, (row) => {
    if (row !== undefined) measured.push({ item: row.json, distance: distanceOf(row.node) });
  });
  yield* nearestFirst(measured);
}
