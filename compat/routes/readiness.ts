import { incompleteText } from '../../src/node/startup/completeness.ts';
import { incompleteText as aclsIncompleteText } from '../acl/fleet-access.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult } from '../wire/http.ts';
import type { RouteContext } from './context.ts';
import { isOtherDatacenter } from './datacenter.ts';
import type { Route } from './route.ts';

/** Refuses a read of replicated data until this gateway has had all of it once: a 404 or a short list would be wrong. */
export function incompleteRefusal(
  request: ApiRequest,
  route: Route,
  context: RouteContext,
): Reply | undefined {
  if (context.isComplete?.() !== false || isOtherDatacenter(request, context)) return undefined;
  const isOwnNode = route.showsOneNode === true && request.rest === context.gateway.nodeName;
  if (isOwnNode) return undefined;
  return readsData(request.method, route) ? failure(500, `No cluster leader: ${incompleteText}`) : undefined;
}

/**
 * Delays a read while the gateway is fetching its data, as Consul delays requests during an election. Undefined: it is served or
 * refused now.
 */
export function untilComplete(
  method: string,
  route: Route,
  context: RouteContext,
): Promise<void> | undefined {
  return context.isComplete?.() === false && readsData(method, route) ? context.untilComplete?.() : undefined;
}

function readsData(method: string, route: Route): boolean {
  return method === 'GET' ? Boolean(route.reads) : route.family === 'txn';
}

/** GET /v1/grapevine/ready — for load balancers and probes. A server that hears no leader, or whose disk has stalled, is not ready. */
function readyRoute(_request: ApiRequest, { isComplete, acl, agent }: RouteContext): RouteResult {
  if (isComplete?.() === false) return failure(503, incompleteText);
  const { unfit } = agent.fleet;
  if (unfit) return failure(503, unfit);
  return acl?.isOn === true && !acl.isComplete ? failure(503, aclsIncompleteText) : json(true, false);
}

export const readinessRoutes: readonly Route[] = [
  {
    path: '/v1/grapevine/ready',
    ignoresToken: true,
    methods: { GET: readyRoute },
    common: 'none',
    state: 'differs',
    note: "Grapevine's own, not Consul's: for load balancers. 503 with the reason while this gateway lacks data or ACLs, has not caught up with a leader of its group, or has a stalled disk; otherwise 200.",
  },
];
