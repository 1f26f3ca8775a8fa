import { agentTokenName } from '../../acl/agent-tokens.ts';
import { empty, failure, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { needsAclOn } from '../acl/common.ts';
import { aclBodies } from '../../acl/body-forms.ts';
import { decodeAclBody } from '../../acl/decode-entries.ts';
import type { AgentRouteContext } from '../context.ts';
import { needsAgent } from '../../acl/permissions.ts';
import type { AgentRoute } from '../route.ts';
import { isUnrestricted } from '../../acl/access-control.ts';

/** PUT /v1/agent/token/:name — sets a token that this gateway itself holds. */
function setRoute({ rest, body }: ApiRequest, { acl }: AgentRouteContext): RouteResult {
  const decoded = decodeAclBody(body, aclBodies.agentToken);
  if (!decoded.ok) return decoded.error;
  const secret = decoded.value.string('Token');
  const { problem } = decoded.value;
  if (problem !== undefined) return failure(400, `Request decode failed: ${problem}`);
  const name = agentTokenName(rest);
  if (name === undefined) return failure(404, `Token ${JSON.stringify(rest)} is unknown`);
  acl?.agentTokens.set(name, secret);
  return empty;
}

export const agentTokenRoutes: readonly AgentRoute[] = [
  {
    path: '/v1/agent/token/',
    methods: { PUT: setRoute },
    // During a migration Consul's ACLs count, and the caller is restricted although the fleet has none of its own.
    guard: (request, context) =>
      (isUnrestricted(request.caller) ? needsAclOn(request, context) : undefined) ??
      needsAgent(request, context),
    common: 'none',
    state: 'differs',
    note:
      'At a gateway `agent` and `replication` are kept and have no effect: a gateway needs no token to register its own node, and all gateways ' +
      'have the same lists.',
  },
];
