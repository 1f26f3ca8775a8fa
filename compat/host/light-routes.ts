import { agentCheckRoutes } from '../routes/agent/checks.ts';
import { agentClusterRoutes } from '../routes/agent/cluster.ts';
import { eventRoutes } from '../routes/agent/event.ts';
import { agentHealthRoutes } from '../routes/agent/health.ts';
import { agentRefusedRoutes } from '../routes/agent/refused.ts';
import { agentSelfRoutes } from '../routes/agent/self.ts';
import { agentServiceRoutes } from '../routes/agent/services.ts';
import { agentObserveRoutes } from '../routes/agent/telemetry.ts';
import { agentTokenRoutes } from '../routes/agent/tokens.ts';
import type { Interceptor, ProxiedRequest } from '../http/interceptor.ts';
import type { GatewayLink } from '../light/gateway-link.ts';
import { agentsPath } from '../light/protocol.ts';
import { isUnserved, type AgentRoute } from '../routes/route.ts';
import { failure, json, type ApiRequest } from '../wire/http.ts';
import type { GatewayProxy } from './gateway-proxy.ts';

const eventList = '/v1/event/list';

/** Only gateways know all members. They also count the calls that they refuse, for the gate `unsupported-calls`. */
const forwarded: ReadonlySet<string> = new Set([
  '/v1/agent/members',
  '/v1/agent/force-leave/',
  '/v1/event/fire/',
  ...[...agentObserveRoutes, ...agentRefusedRoutes].filter(isUnserved).map(({ path }) => path),
]);

/** The endpoints that a light agent serves itself. It forwards all others. */
export function lightRoutes(link: GatewayLink): readonly AgentRoute[] {
  const ready: AgentRoute = {
    path: '/v1/grapevine/ready',
    methods: {
      GET: () =>
        link.isAttached ? json(true) : failure(503, link.problem ?? 'this agent is not attached yet'),
    },
    resolvesNoToken: true,
    common: 'none',
    state: 'differs',
  };
  return [
    ...agentCheckRoutes,
    ...agentClusterRoutes,
    ...agentHealthRoutes,
    ...agentObserveRoutes,
    ...agentSelfRoutes,
    ...agentServiceRoutes,
    ...agentTokenRoutes,
    ...eventRoutes,
    ready,
  ].filter(({ path }) => !forwarded.has(path));
}

/** Responses to these are short as a rule, so the agent may hold them whole. */
const shortPaths = /^\/v1\/(?:kv|session|health\/(?:service|node|checks)|catalog\/(?:service|node))\//;

export function forwarding(proxy: GatewayProxy, link: GatewayLink): Interceptor {
  const pass = (request: ApiRequest): ProxiedRequest => {
    const passed = proxy.pass(request);
    if (!request.path.startsWith('/v1/event/fire/')) return passed;
    // The client that has fired an event finds it in this agent's list.
    const reply = passed.reply.then((fired) => (link.isAttached ? link.beat().then(() => fired) : fired));
    return { ...passed, reply };
  };
  return {
    proxiesUnknownPath: (path) =>
      // Any other endpoint of an agent would act on the gateway.
      path.startsWith('/v1/agent/')
        ? [...forwarded].some((each) => `${path}/`.startsWith(each))
        : path.startsWith('/v1/') && !path.startsWith(agentsPath),
    responses: () => link.responses,
    judgesRequests: true,
    isShort: (path, rawQuery) => shortPaths.test(path) && !/recurse|keys|stream|%/.test(rawQuery),
    intercept: (request, { path }) =>
      path === '' || (path === eventList && link.eventsAtSource) ? pass(request) : undefined,
  };
}
