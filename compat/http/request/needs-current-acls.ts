import { isOtherDatacenter } from '../../routes/datacenter.ts';
import type { Family } from '../../routes/route.ts';
import { serveLocally, type RoutedRequest } from '../../routes/serve-locally.ts';
import { failure } from '../../wire/http.ts';

export const aclsNotCurrent = failure(
  500,
  'No cluster leader: this gateway cannot tell whether the token was revoked, because it reaches neither most servers of its ' +
    'region nor the owner of the root zone. Bring them back, or remove lost gateways with "grapevine force-leave"',
);

/** Operators need these to repair a fleet, and Consul serves them without a leader. */
const alwaysServed: ReadonlySet<Family | undefined> = new Set(['own', 'rest', 'event', undefined]);

/** Whether a request must wait while this gateway may have missed a revocation: rule 3 of acl/revocations.ts. */
export function needsCurrentAcls(asked: RoutedRequest): boolean {
  const { request, route, context, options } = asked;
  if (alwaysServed.has(route.family) || isOtherDatacenter(request, context)) return false;
  if (request.caller.refusal !== undefined && route.ignoresToken !== true) return false;
  const isStale = options.consistency === 'stale';
  // A blocking query may be the monitor of a lock, which a stall of the other servers must not end. Reads of ACLs depend only
  // on the owner of the root zone.
  if (request.method === 'GET')
    return route.family !== 'acl' && !isStale && !options.cached && options.index <= 0;
  if (route.family !== 'txn' || !isStale) return true;
  const result = serveLocally(asked);
  return result.kind === 'write' && result.scopes === undefined;
}
