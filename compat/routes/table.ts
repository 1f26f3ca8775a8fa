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
import { kvRoutes } from './kv/kv.ts';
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
import type { Route } from './route.ts';
import { sharingRoutes } from './grapevine/sharing.ts';

/** Every endpoint, once: the router serves it, and docs/compatibility.md is generated from it. */
export const routeTable: readonly Route[] = [
  ...kvRoutes,
  ...aclAuthMethodRoutes,
  ...aclBindingRuleRoutes,
  ...aclLegacyRoutes,
  ...aclLoginRoutes,
  ...aclPolicyRoutes,
  ...aclRoleRoutes,
  ...aclSystemRoutes,
  ...aclTakeOverRoutes,
  ...aclTokenRoutes,
  ...agentCheckRoutes,
  ...agentClusterRoutes,
  ...agentHealthRoutes,
  ...agentObserveRoutes,
  ...agentRefusedRoutes,
  ...agentSelfRoutes,
  ...agentServiceRoutes,
  ...agentTokenRoutes,
  ...catalogRoutes,
  ...consoleRoutes,
  ...coordinateRoutes,
  ...eventRoutes,
  ...fleetStatusRoutes,
  ...readinessRoutes,
  ...healthRoutes,
  ...keyringRoutes,
  ...lightAgentRoutes,
  ...migrationRoutes,
  ...mirrorRoutes,
  ...operatorRoutes,
  ...preparedQueryRoutes,
  ...refusedRoutes,
  ...sessionRoutes,
  ...sharingRoutes,
  ...snapshotRoutes,
  ...statusRoutes,
  ...txnRoutes,
  ...zoneRoutes,
  ...groupRoutes,
  openApiRoute(() => routeTable),
];
