import type { CheckStatus } from './thresholds.ts';

/** A check as an alias sees it. Checks of the node itself have the service id ''. */
export type AliasedCheck = {
  readonly checkId: string;
  readonly serviceId: string;
  /** Whether the check is an alias itself. */
  readonly isAlias: boolean;
  readonly name: string;
  readonly status: CheckStatus;
  readonly output: string;
};

/** What an alias follows. Node '': the agent's own node. Service id '': only the node. */
export type AliasTarget = { readonly node: string; readonly serviceId: string };

export type AliasView = {
  /** Whether the service, or for a node target the node, is registered. */
  readonly exists: boolean;
  /** All checks of the target's node. Those of other services are ignored. */
  readonly checks: readonly AliasedCheck[];
  /** Why the target cannot be read. */
  readonly problem?: string;
};

/**
 * The status of an alias: the worst among the target's own checks and those of its node. A target without checks is
 * passing, an unknown one is critical. `selfId`: id of the alias. Consul counts an alias among the checks of its own
 * node, so that it can never recover from critical. Grapevine ignores the alias itself and other aliases of the node.
 */
export function evaluateAlias(
  selfId: string,
  target: AliasTarget,
  view: AliasView,
): { readonly status: CheckStatus; readonly output: string } {
  if (view.problem !== undefined)
    return { status: 'critical', output: `Failure checking aliased node or service: ${view.problem}` };
  const relevant = view.checks.filter(({ checkId, serviceId, isAlias }) => {
    if (checkId === selfId) return false;
    return serviceId === '' ? !isAlias : serviceId === target.serviceId;
  });
  const ownFound = relevant.some(({ serviceId }) => serviceId === target.serviceId);
  if (!ownFound && !view.exists) {
    const what = target.serviceId === '' ? 'Node' : `Service ${target.serviceId}`;
    return { status: 'critical', output: `${what} could not be found on node ${target.node}` };
  }
  const failing =
    relevant.find(({ status }) => status === 'critical') ??
    relevant.findLast(({ status }) => status === 'warning');
  if (failing !== undefined) {
    const name = JSON.stringify(failing.name);
    return { status: failing.status, output: `Aliased check ${name} failing: ${failing.output}` };
  }
  return { status: 'passing', output: relevant.length === 0 ? 'No checks found.' : 'All checks passing.' };
}
