import { compareVersions, type Version } from '../../crdt/version.ts';
import { checkValue, nodeFloorKey, raiseIndexFloor } from './catalog.ts';
import { Kind } from '../kinds.ts';
import { invalidateSessionsOfCheck, invalidateSessionsOfNode } from '../sessions/sessions.ts';
import type { Row } from '../store.ts';
import { catalogKey, keySeparator } from './key.ts';
import type { WriteScope } from '../write-scope.ts';

/**
 * Does what a registration at a gateway would also do, after a catalog row was written with the version of Consul
 * or a snapshot: keeps indexes from falling and ends sessions.
 */
export function applyCatalogSideEffects(scope: WriteScope, before: Row | undefined, after: Row): void {
  const [node = '', part = ''] = after.key.split(keySeparator);
  raiseIndexFloors(scope, before, after);
  switch (after.kind) {
    case Kind.check:
      if (after.value === null || checkValue(after).status === 'critical') {
        invalidateSessionsOfCheck(scope, node, part);
      }
      return;
    case Kind.node:
      if (after.value !== null) return;
      invalidateSessionsOfNode(scope, node);
      deleteCoordinates(scope, node, after);
      return;
    default:
      return;
  }
}

/** Keeps the index of a service or node from falling when a row moved away from it: see `raiseIndexFloor`. */
export function raiseIndexFloors(scope: WriteScope, before: Row | undefined, after: Row): void {
  if (before === undefined || after.value === null || before.ix === after.ix) return;
  if (after.kind === Kind.service && before.ix) raiseIndexFloor(scope, before.ix);
  if (after.kind !== Kind.check) return;
  const [node = ''] = after.key.split(keySeparator);
  raiseIndexFloor(scope, before.ix ?? nodeFloorKey(node));
}

/**
 * Deletes the coordinates of a node. Where this gateway may not write them, the tombstones get the version of the
 * node's deletion, as they do at every other gateway.
 */
function deleteCoordinates(scope: WriteScope, node: string, end: Version): void {
  const key = catalogKey(node);
  const own = scope.view.get(Kind.coordinate, key);
  const under = [...scope.view.range(Kind.coordinate, key + keySeparator, key + nextSeparator)];
  for (const row of own === undefined ? under : [own, ...under]) {
    if (row.value === null) continue;
    if (scope.mayWrite(Kind.coordinate, row.key)) scope.delete(Kind.coordinate, row.key);
    else if (compareVersions(end, row) > 0)
      scope.putVersion(Kind.coordinate, row.key, end, null, row.ix, row.born);
  }
}

/** The character after the separator. All rows of one node lie between the two. */
const nextSeparator = String.fromCharCode(keySeparator.charCodeAt(0) + 1);
