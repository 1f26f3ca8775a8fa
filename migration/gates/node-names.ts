import { err, ok, type Result } from '../../src/kernel/result.ts';
import { getService } from '../../src/state/catalog/catalog.ts';
import { isGatewayVersion } from '../../src/state/catalog/own-node-version.ts';
import { decodeObject } from '../consul/read/decode.ts';
import { hiddenServiceIds } from '../consul/rules/hidden-services.ts';
import type { ConsulContext } from '../ports/parts.ts';
import type { GateFinding } from '../gate.ts';
import { namingCatalog } from '../ports/naming.ts';
import { isSharedNode, type OwnNodeFacts } from '../consul/rules/gateway-nodes.ts';

/** Consul's services on nodes that have a gateway's name, as `ID on NODE`. Services that the gateway has registered too are left out. */
export type HiddenServices = Result<readonly string[], string>;

export async function readHiddenServices({
  gateway,
  consul,
}: {
  readonly gateway: OwnNodeFacts;
  readonly consul: Pick<ConsulContext['consul'], 'ask'>;
}): Promise<HiddenServices> {
  const hidden: string[] = [];
  for (const { nodeName } of gateway.gateways()) {
    if (isSharedNode(gateway.view, nodeName)) continue;
    const answer = await consul.ask({
      method: 'GET',
      path: `/v1/catalog/node/${encodeURIComponent(nodeName)}`,
    });
    if (answer.kind !== 'answer') return err(answer.why);
    const node =
      answer.status === 200 ? decodeObject(answer.body.toString()) : err(`Consul responds ${answer.status}`);
    if (!node.ok) return node;
    for (const id of hiddenServiceIds(node.value)) {
      const row = getService(gateway.view, nodeName, id);
      // A copy from before the gateway's start does not count: the gateway is about to remove it.
      if (row === undefined || !isGatewayVersion(row)) hidden.push(`${id} on ${nodeName}`);
    }
  }
  return ok(hidden);
}

export function judgeNodeNames(hidden: HiddenServices | undefined): GateFinding {
  if (hidden === undefined)
    return {
      state: 'green',
      warns: true,
      detail: 'the names of nodes could not be checked: this gateway has no migration.source',
    };
  if (!hidden.ok)
    return {
      state: 'unknown',
      waitMs: 60_000,
      ...namingCatalog((mark) => `the names of nodes could not be checked: ${mark(hidden.error)}`),
    };
  if (hidden.value.length === 0) return { state: 'green', detail: "no gateway hides a service of Consul's" };
  return {
    state: 'red',
    ...namingCatalog(
      (mark) =>
        `a gateway has the name of a node at Consul, so clients would not find ${hidden.value.map((name) => mark(JSON.stringify(name))).join(', ')}. Restart that gateway with ` +
        'another node_name, and remove its old name with "grapevine force-leave -prune". If the gateway replaces the agent of that node, register each service at the gateway instead',
    ),
  };
}
