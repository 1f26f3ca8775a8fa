import { getAcl } from '../../src/state/acl/values.ts';
import { clientRules } from '../../src/state/migration/phases.ts';
import type { PartContext, Phases } from './parts.ts';

/** Whether all keys and the catalog are `final`. Nothing is copied then. */
export function isOver({ rules }: Pick<Phases, 'rules'>): boolean {
  const all = clientRules(rules);
  return all.some(({ of }) => of === 'catalog') && all.every(({ phase }) => phase === 'final');
}

/** Whether the migration is over and needs Consul's ACLs no more, so that Consul may be gone. */
export function isFinished({
  phases,
  gateway,
}: {
  readonly phases: Pick<Phases, 'rules' | 'source'>;
  readonly gateway: Pick<PartContext['gateway'], 'view'>;
}): boolean {
  return (
    isOver(phases) && (phases.source?.acl === 'off' || getAcl(gateway.view, 'bootstrap', '') !== undefined)
  );
}
