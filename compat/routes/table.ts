import { aclAuthMethodRoutes } from './acl/auth-methods.ts';
import { aclBindingRuleRoutes } from './acl/binding-rules.ts';
import { aclLegacyRoutes } from './acl/legacy.ts';
import { aclLoginRoutes } from './acl/login.ts';
import { aclPolicyRoutes } from './acl/policies.ts';
import { aclRoleRoutes } from './acl/roles.ts';
import { aclSystemRoutes } from './acl/system.ts';
import { aclTakeOverRoutes } from './acl/take-over.ts';
import { aclTokenRoutes } from './acl/tokens.ts';
import { agentCheckRoutes } from './agent/checks.ts';
import { agentClusterRoutes } from './agent/cluster.ts';
import { agentHealthRoutes } from './agent/health.ts';
import { agentObserveRoutes } from './agent/telemetry.ts';
import { agentRefusedRoutes } from './agent/refused.ts';
import { agentSelfRoutes } from './agent/self.ts';
import { agentServiceRoutes } from './agent/services.ts';
import { agentTokenRoutes } from './agent/tokens.ts';
import { catalogRoutes } from './catalog/catalog.ts';
import { consoleRoutes } from './catalog/console.ts';
import { coordinateRoutes } from './catalog/coordinate.ts';
import { eventRoutes } from './agent/event.ts';
import { fleetStatusRoutes } from './grapevine/fleet-status.ts';
import { healthRoutes } from './catalog/health.ts';
import { keyringRoutes } from './operator/keyring.ts';
import { kvRoutes, keysRead } from './kv/kv.ts';
import { lightAgentRoutes } from './grapevine/light-agents.ts';
import { migrationRoutes } from './grapevine/migration.ts';
import { mirrorRoutes } from './grapevine/mirror.ts';
import { openApiRoute } from './grapevine/open-api.ts';
import { operatorRoutes } from './operator/operator.ts';
import { preparedQueryRoutes } from './query/prepared-query.ts';
import { refusedRoutes } from './refused.ts';
import { sessionRoutes } from './session/session.ts';
import { snapshotRoutes } from './operator/snapshot.ts';
import { statusRoutes } from './operator/status.ts';
import { txnRoutes } from './txn/txn.ts';
import { groupRoutes } from './grapevine/groups.ts';
import { zoneRoutes } from './grapevine/zones.ts';
import { readinessRoutes } from './readiness.ts';
import type { Route, Family } from './route.ts';
import { sharingRoutes } from './grapevine/sharing.ts';
import { allKeys, allSessions, wholeCatalog } from '../wire/read-scope.ts';
import { incidentRoutes } from './grapevine/incident.ts';

/** The families whose index at Consul is Raft's. ACLs and intentions may come from the primary datacenter, and a query may fail over. */
const raftIndexes: Partial<Record<Family, Required<Route>['raftIndex']>> = {
  kv: 'asked-datacenter',
  txn: 'asked-datacenter',
  catalog: 'asked-datacenter',
  session: 'asked-datacenter',
  snapshot: 'asked-datacenter',
  query: 'any-datacenter',
  acl: 'any-datacenter',
  rest: 'any-datacenter',
};

/** Routes of one family, with the replicated data that they show. A route may declare its own. */
function section(
  family: Family,
  reads: Required<Route>['reads'],
  ...routes: readonly (readonly Route[])[]
): readonly Route[] {
  const raftIndex = raftIndexes[family];
  return routes.flat().map((route) => ({ family, reads, ...(raftIndex && { raftIndex }), ...route }));
}

/** Every endpoint, once: the router serves it, and docs/compatibility.md is generated from it. */
export const routeTable: readonly Route[] = [
  ...section('kv', keysRead, kvRoutes),
  // Its body says what it reads: see `Write.scopes`.
  ...section('txn', null, txnRoutes),
  ...section('catalog', () => wholeCatalog, catalogRoutes, consoleRoutes, coordinateRoutes, healthRoutes),
  ...section('query', () => wholeCatalog, preparedQueryRoutes),
  ...section('session', () => allSessions, sessionRoutes),
  ...section('snapshot', () => allKeys, snapshotRoutes),
  // ACLs have their own completeness, and ask all gateways before a 404. Their results are checked by `Read.scope`.
  ...section('acl', null, aclAuthMethodRoutes, aclBindingRuleRoutes, aclLegacyRoutes, aclLoginRoutes),
  ...section('acl', null, aclPolicyRoutes, aclRoleRoutes, aclSystemRoutes, aclTokenRoutes),
  ...section('event', null, eventRoutes),
  ...section('rest', null, operatorRoutes, refusedRoutes, statusRoutes),
  ...section('own', null, agentCheckRoutes, agentClusterRoutes, agentHealthRoutes, agentObserveRoutes),
  ...section('own', null, agentRefusedRoutes, agentSelfRoutes, agentServiceRoutes, agentTokenRoutes),
  ...section('own', null, aclTakeOverRoutes, fleetStatusRoutes, readinessRoutes, keyringRoutes),
  ...section('own', null, lightAgentRoutes, migrationRoutes, incidentRoutes),
  ...section('own', () => allKeys, mirrorRoutes),
  ...section('own', null, sharingRoutes, zoneRoutes, groupRoutes, [openApiRoute(() => routeTable)]),
];
