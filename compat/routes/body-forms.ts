// The fields that the body of each route may have. A misspelt field must not be ignored: without its `Key`, `delete-tree` deletes
// all keys, and without its `ServiceID`, a deregistration removes the whole node.
//
// The dispatcher checks Consul's routes before the caller's permissions, as Consul does, and before a migration or another
// datacenter sees the request. Grapevine's own routes are checked after their guards. Not listed are:
//
// - the routes of ACLs, which first check other things, as in Consul (compat/acl/body-forms.ts);
// - the commands of a migration, whose schemas refuse unknown fields (migration/operators/request-bodies.ts);
// - `/v1/session/create`, where Consul ignores unknown fields.

import { listOf, struct, unknownFieldProblem, type BodyForm, type Shape } from '../wire/body-shape.ts';
import {
  agentCheck,
  agentService,
  catalogDeregistration,
  catalogRegistration,
  transaction,
} from '../wire/catalog-shapes.ts';
import { failure, type ApiRequest, type Reply } from '../wire/http.ts';
import { decodeJsonBody } from '../wire/json-body.ts';
import { ambiguousField } from '../wire/repeated-field.ts';
import type { Route } from './route.ts';

function form(shape: Shape, failed = 'Request decode failed'): BodyForm {
  return { shape, failed };
}

const preparedQuery = form(
  struct('ID Name Session Token CreateIndex ModifyIndex', {
    Template: struct('Type Regexp RemoveEmptyTags'),
    Service: struct(
      'Service SamenessGroup OnlyPassing IgnoreCheckIDs Near Tags NodeMeta ServiceMeta Connect Peer',
      {
        Failover: struct('NearestN Datacenters', { Targets: listOf(struct('Peer Datacenter')) }),
      },
    ),
    DNS: struct('TTL'),
  }),
);
const autopilot =
  struct(`CleanupDeadServers LastContactThreshold MaxTrailingLogs MinQuorum ServerStabilizationTime
  RedundancyZoneTag DisableUpgradeMigration UpgradeVersionTag CreateIndex ModifyIndex`);
const keyring = form(struct('Key Token RelayFactor LocalOnly'));
const conflicts = form(struct('IDs All'));

/** The entries of the lists are Consul's, and may be of a newer version. `migrate acl` names the fields that are lost. */
const aclTakeOver = struct(`First Last DryRun Pause Total Policies Roles Tokens AuthMethods BindingRules
  RemovedPolicies RemovedRoles RemovedTokens RemovedAuthMethods RemovedBindingRules`);

/** By method and path of the route. */
type Forms = Readonly<Record<string, BodyForm>>;

export const consulBodyForms: Forms = {
  'PUT /v1/txn': { ...form(transaction, 'Failed to parse body'), deletes: true },
  'PUT /v1/catalog/register': { ...form(catalogRegistration), explainsNamespace: true },
  'PUT /v1/catalog/deregister': { ...form(catalogDeregistration), explainsNamespace: true, deletes: true },
  'PUT /v1/agent/service/register': form(agentService),
  'PUT /v1/agent/check/register': form(agentCheck),
  'PUT /v1/agent/check/update/': form(struct('Status Output')),
  'PUT /v1/coordinate/update': form(
    struct('Datacenter Node Segment Token', { Coord: struct('Vec Error Adjustment Height') }),
  ),
  'POST /v1/query': preparedQuery,
  'PUT /v1/query/': preparedQuery,
  'PUT /v1/operator/autopilot/configuration': form(autopilot, 'Error parsing autopilot config'),
  'POST /v1/operator/keyring': keyring,
  'PUT /v1/operator/keyring': keyring,
  'DELETE /v1/operator/keyring': keyring,
  'POST /v1/internal/acl/authorize': form(
    listOf(struct('Resource Segment Access')),
    'Failed to decode request body',
  ),
};

export const ownBodyForms: Forms = {
  'PUT /v1/grapevine/zones/delegate': form(struct('Prefix ExternalNodes Gateway')),
  'PUT /v1/grapevine/zones/takeover': form(struct('Prefix ExternalNodes Reason All')),
  'PUT /v1/grapevine/zones/conflicts/replay': conflicts,
  'PUT /v1/grapevine/zones/conflicts/drop': conflicts,
  'PUT /v1/grapevine/groups/create': form(struct('Name Region Servers')),
  'PUT /v1/grapevine/groups/dissolve': form(struct('Name Gateway')),
  'PUT /v1/grapevine/sharing/share': form(struct('Keys Services ACL Stop')),
  'PUT /v1/grapevine/sharing/follow': form(struct('Home Keys Services ACL Stop DryRun Prune MakeLocal')),
  'PUT /v1/grapevine/acl/take-over': form(aclTakeOver),
  'POST /v1/grapevine/mirror/apply': form(
    struct('Source Timeline Cursors', {
      Records: listOf(struct('Kind Key Stamp Created Deleted Value Flags')),
    }),
  ),
};

/** Refuses a body with a field that its route does not know, or that would get lost. Other errors in a body are left to the route. */
export function unknownFieldRefusal(
  { method, body }: ApiRequest,
  { path }: Route,
  forms: Forms,
): Reply | undefined {
  const known = body.length === 0 ? undefined : forms[`${method} ${path}`];
  if (known === undefined) return undefined;
  const parsed = decodeJsonBody(body);
  if (!parsed.ok) return undefined;
  const problem = unknownFieldProblem(parsed.value, known);
  if (problem !== undefined) return failure(400, problem);
  const repeated = known.deletes && ambiguousField(new TextDecoder().decode(body));
  return repeated === undefined
    ? undefined
    : failure(
        400,
        `${known.failed}: the field ${JSON.stringify(repeated)} is repeated in one object. Send it once`,
      );
}
