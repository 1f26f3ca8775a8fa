import { authorityOf } from '../../src/state/migration/phases.ts';
import type { PartContext } from '../ports/parts.ts';
import type { MovingFacts } from './rules/moved-session.ts';

/** This gateway's current view of the facts that decide which gateway takes over a session. */
export function movingFacts({ gateway, copier, phases }: PartContext): MovingFacts {
  return {
    view: gateway.view,
    gateways: gateway.gateways(),
    copier: copier.nodeName ?? '',
    servers: phases.source?.servers ?? [],
    ownsCatalog: authorityOf(phases.catalog?.phase ?? 'passthrough') === 'here',
  };
}
