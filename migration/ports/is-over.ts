import { clientRules } from '../../src/state/migration/phases.ts';
import type { Phases } from './parts.ts';

/** Whether all keys and the catalog are `final`. Nothing is copied then, and Consul may be gone. */
export function isOver({ rules }: Pick<Phases, 'rules'>): boolean {
  const all = clientRules(rules);
  return all.some(({ of }) => of === 'catalog') && all.every(({ phase }) => phase === 'final');
}
