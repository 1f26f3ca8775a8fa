import { getAcl } from '../../src/state/acl/values.ts';
import { authorityOf, clientRules } from '../../src/state/migration/phases.ts';
import { Kind } from '../../src/state/kinds.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import type { PartContext, Phases } from './parts.ts';

/** Whether all keys and the catalog are `final`. Nothing is copied then. */
export function isOver({ rules }: Pick<Phases, 'rules'>): boolean {
  const all = clientRules(rules);
  return all.some(({ of }) => of === 'catalog') && all.every(({ phase }) => phase === 'final');
}

/** Whether the gateways own any keys or the catalog, so that Consul alone would serve outdated data. */
export function ownsData({ rules }: Pick<Phases, 'rules'>): boolean {
  return clientRules(rules).some(({ phase }) => authorityOf(phase) === 'here');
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

/** Whether the migration is finished, and the last session has left Consul. */
export function isFinishedWithSessions(context: Parameters<typeof isFinished>[0]): boolean {
  return (
    isFinished(context) &&
    ![...context.gateway.view.live(Kind.session)].some((row) => sessionValue(row).paired === true)
  );
}

/** What these gates name still needs Consul after `-skip`, so `finish` does not say that Consul can be turned off. */
const outlivingGates = new Set([
  'all-keys-copied',
  'no-client-agents',
  'no-service-mesh',
  'no-other-datacenters',
  'consul-servers',
]);

export function lastingSkips(
  rules: readonly { readonly overridden: readonly string[] }[],
): readonly string[] {
  return [...new Set(rules.flatMap(({ overridden }) => overridden))].filter((name) =>
    outlivingGates.has(name),
  );
}
