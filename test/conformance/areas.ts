import type { Area, Suite } from './scenario.ts';
import { accessControl } from './scenarios/access-control.ts';
import { accessLimits } from './scenarios/access-limits.ts';
import { agentChecks } from './scenarios/agent-checks.ts';
import { agentMisc } from './scenarios/agent-misc.ts';
import { agentServices } from './scenarios/agent-services.ts';
import { catalog } from './scenarios/catalog.ts';
import { catalogErrors } from './scenarios/catalog-errors.ts';
import { coordinates } from './scenarios/coordinates.ts';
import { dns } from './scenarios/dns.ts';
import { edges } from './scenarios/edges.ts';
import { events } from './scenarios/events.ts';
import { filter } from './scenarios/filter.ts';
import { health } from './scenarios/health.ts';
import { keyring } from './scenarios/keyring.ts';
import { kv } from './scenarios/kv.ts';
import { kvBlocking } from './scenarios/kv-blocking.ts';
import { kvErrors } from './scenarios/kv-errors.ts';
import { kvPaths } from './scenarios/kv-paths.ts';
import { legacyAcl } from './scenarios/legacy-acl.ts';
import { locks } from './scenarios/locks.ts';
import { modes } from './scenarios/modes.ts';
import { preparedQueries } from './scenarios/prepared-queries.ts';
import { refusals } from './scenarios/refusals.ts';
import { sessions } from './scenarios/sessions.ts';
import { statusOperator } from './scenarios/status-operator.ts';
import { transport } from './scenarios/transport.ts';
import { transactions } from './scenarios/txn.ts';
import { transactionErrors } from './scenarios/txn-errors.ts';

const kvAreas: readonly Area[] = [kv, kvErrors, kvPaths, kvBlocking, locks, transactions];
const catalogAreas: readonly Area[] = [
  catalog,
  catalogErrors,
  health,
  filter,
  coordinates,
  modes,
  preparedQueries,
];
const agentAreas: readonly Area[] = [
  agentServices,
  agentChecks,
  agentMisc,
  events,
  statusOperator,
  refusals,
  edges,
];
/** Areas whose agents need a configuration of their own. */
const configuredAreas: readonly Area[] = [sessions, transactionErrors, transport, keyring, dns];

const aclConfig = accessControl.config ?? {};

/** What these expect of a Consul is so without ACLs only: with them it looks at permissions first, and says other words. */
const withoutAcls = new Set([
  'the health of mesh services is empty',
  'an unknown service is refused',
  'an unknown check is refused',
  'tokens cannot be set without ACLs',
  'ACLs are disabled',
  'a token has no effect without ACLs',
]);

/** The areas with access control on. Clients with all permissions see the same as without it. */
function withAcls(...plain: readonly Area[]): readonly Area[] {
  return plain.map(({ name, scenarios, config }) => ({
    name,
    config: { ...config, ...aclConfig },
    scenarios: scenarios.filter(({ title }) => !withoutAcls.has(title)),
  }));
}

export const suites = {
  kv: { name: 'kv', areas: kvAreas },
  catalog: { name: 'catalog', areas: catalogAreas },
  agent: { name: 'agent', areas: agentAreas },
  configured: { name: 'configured', areas: configuredAreas },
  accessControl: { name: 'access-control', areas: withAcls(accessControl, accessLimits) },
  withAcls: {
    name: 'with-acls',
    areas: withAcls(...kvAreas, ...catalogAreas, ...agentAreas, ...configuredAreas),
  },
} as const satisfies Record<string, Suite>;

/** All areas. */
export const areas: readonly Area[] = [
  ...kvAreas,
  ...catalogAreas,
  ...agentAreas,
  ...configuredAreas,
  accessControl,
  accessLimits,
  legacyAcl,
];
