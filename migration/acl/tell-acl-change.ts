import type { ApiRequest } from '../../compat/wire/http.ts';
import { askAll, type CallingGateway } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { aclsTrustedMs } from './acl-changes.ts';

/** The IDs or names of what a write of ACLs changes or deletes. Undefined: it only creates something. */
export function changedByRequest({ path, rest, caller }: ApiRequest): readonly string[] | undefined {
  if (path === '/v1/acl/logout') return [caller.accessorId];
  if (path.startsWith('/v1/acl/destroy/') || path === '/v1/acl/update') return [];
  // Consul finds an entry whatever the case of its ID.
  return rest === '' ? undefined : [...new Set([rest, rest.toLowerCase()])];
}

/** Rule 2 of acl-changes.ts. `ids`: of the tokens, roles, policies or auth methods that have changed. */
export async function tellAclChange(gateway: CallingGateway, ids: readonly string[]): Promise<void> {
  const startMs = gateway.clock.monoMs();
  const all = gateway.gateways();
  const region = all.find(({ nodeId }) => nodeId === gateway.nodeId)?.region;
  const near = all.filter((each) => each.region === region);
  const far = all.filter((each) => each.region !== region);
  void askAll(gateway, far, calls.aclsChanged, ids);
  const answers = await askAll(gateway, near, calls.aclsChanged, ids);
  if (answers.some(({ ok }) => !ok))
    await gateway.clock.sleep(Math.max(0, startMs + aclsTrustedMs - gateway.clock.monoMs()));
}
