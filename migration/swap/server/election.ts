import type { Api } from '../../../compat/client/api.ts';

export const transferPath = '/v1/operator/raft/transfer-leader';

/** Whether Consul is older than 1.15, and cannot hand over its leadership. A newer one responds 405. */
export async function lacksTransfer(consul: Api): Promise<boolean> {
  return (await consul.statusOf(transferPath)) === 404;
}

/**
 * For a leader that restarts without a handover. It calls an election after one to two seconds times its `raft_multiplier`. Go's
 * client gives up a session with the usual TTL of 15 s if a renewal fails for half of that. Undefined: the election is quick enough.
 */
export function slowElectionText(multiplier = 5): string | undefined {
  return multiplier > 2
    ? "Consul's leader cannot hand over before its restart, and the election can take so long that Vault and other clients give up their locks. " +
        'To shorten it, first set "performance { raft_multiplier = 2 }" in the files of each server, right before its "grapevine swap -take-ports". ' +
        'Do not restart Consul for that, and do not reload it in between: a newer Consul refuses this change in a reload. ' +
        'Remove it after "migrate finish", because the gateways read it too, and their default is quicker'
    : undefined;
}
