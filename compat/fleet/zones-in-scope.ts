import type { ZoneValue } from '../../src/state/values.ts';
import { externalNodes, zoneOfKey, zonesUnder } from '../../src/state/zones/zones.ts';
import type { ReadScope } from '../wire/read-scope.ts';

type Prefixed = Pick<ZoneValue, 'prefix' | 'ownerId' | 'term'>;

/**
 * The zones that a read depends on. For the catalog and sessions this is the zone of external nodes; what gateways
 * write about their own nodes is in no zone.
 */
export function zonesInScope<Z extends Prefixed>(zones: readonly Z[], scope: ReadScope): readonly Z[] {
  switch (scope.kind) {
    case 'key':
      return present(zoneOfKey(zones, scope.key));
    case 'prefix':
      return zonesUnder(zones, scope.prefix);
    case 'catalog':
    case 'sessions':
      return present(zones.find(({ prefix }) => prefix === externalNodes) ?? zoneOfKey(zones, ''));
  }
}

/** Whether every gateway of the fleet writes a part of the scope. */
export function isOfEveryGateway(scope: ReadScope): boolean {
  return scope.kind === 'catalog' || scope.kind === 'sessions';
}

function present<T>(item: T | undefined): readonly T[] {
  return item === undefined ? [] : [item];
}
