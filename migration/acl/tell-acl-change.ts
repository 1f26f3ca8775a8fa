import { aclsTrustedMs } from '../../compat/acl/revocations.ts';
import { askAll, type CallingGateway } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';

/** Rule 2 of acl-changes.ts. `ids` names the tokens, roles, policies or auth methods that have changed. */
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
