import type { ServiceRegistration } from '../../agent/registration.ts';
import type { ApiRequest, Reply } from '../../wire/http.ts';
import type { AgentRouteContext } from '../context.ts';
import { lacks, lacksWrite, servicesOf } from '../../acl/permissions.ts';
import { isUnrestricted } from '../../acl/access-control.ts';

type Agent = Pick<AgentRouteContext, 'agent' | 'gateway'>;

/** The secret that came with a request; '' where it has the gateway's default token, or none. */
export function ownTokenOf({ token }: ApiRequest, acl: AgentRouteContext['acl']): string {
  return token === acl?.agentTokens.get('default') ? '' : token;
}

/** What a caller lacks to change the service that has this id now; ids compare without case, as where they are changed. */
export function lacksForService(
  { caller }: ApiRequest,
  { agent }: Pick<AgentRouteContext, 'agent'>,
  id: string,
): Reply | undefined {
  if (isUnrestricted(caller)) return undefined;
  const existing = withId(agent.local.services(), id);
  return existing && lacks(caller, 'service', 'write', existing.service);
}

/** A check requires permission on its service, or on this node where it has none. */
export function lacksForCheck(request: ApiRequest, context: Agent, serviceId: string): Reply | undefined {
  if (serviceId !== '') return lacksForService(request, context, serviceId);
  return lacks(request.caller, 'node', 'write', context.gateway.nodeName);
}

/** The same for the check that has this id now. */
export function lacksForStoredCheck(request: ApiRequest, context: Agent, id: string): Reply | undefined {
  if (isUnrestricted(request.caller)) return undefined;
  const existing = withId(context.agent.local.checks(), id);
  return existing && lacksForCheck(request, context, existing.serviceId);
}

/** A registration needs `write` on the service, on a proxy's destination, and on the service and checks that it replaces. */
export function lacksForRegistration(
  request: ApiRequest,
  context: Agent,
  { service, checks }: Pick<ServiceRegistration, 'service' | 'checks'>,
): Reply | undefined {
  return (
    lacksWrite(request.caller, servicesOf(service)) ??
    lacksForService(request, context, service.id) ??
    checks.map(({ checkId }) => lacksForStoredCheck(request, context, checkId)).find(Boolean)
  );
}

function withId<T>(all: ReadonlyMap<string, T>, id: string): T | undefined {
  const wanted = id.toLowerCase();
  for (const [key, value] of all) if (key.toLowerCase() === wanted) return value;
  return undefined;
}
