// Consul's agent can return to a host without the gateways' knowledge: by an undo while they are down, or with a rebuilt machine.
// The gateways then still have the node of the light agent, which must neither overwrite nor hide the node of Consul's agent.

import { attachedHealth } from '../../../src/state/catalog/attached-nodes.ts';
import { serfHealth } from '../../../src/state/catalog/find-check.ts';
import { generationOf } from '../../../src/state/catalog/own-node-version.ts';
import { askAll, liveGateways } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';
import type { Consul } from '../../consul/consul.ts';
import type { NodeReading } from '../../consul/read/consul-reader.ts';
import { decodeInSlices } from '../../consul/read/decode-in-slices.ts';
import { decodeObjects, stringOf } from '../../consul/read/decode.ts';
import { isNodeNameMirrored } from '../../consul/rules/key-rules.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { hasLiveAgent, isOldAgentWithAcls } from '../rules/kept-node.ts';
import { isTransientError } from '../rules/transient-error.ts';

/** Whether some gateway gets the heartbeats of a light agent. */
export function isHeard(gateway: GatewayPort, node: string): Promise<boolean> {
  return new Promise((resolve) => {
    const asked = liveGateways(gateway).map(async (member) => {
      const answers = await askAll(gateway, [member], calls.hearsHost, { node });
      if (answers.some((each) => each.ok && each.reply)) resolve(true);
    });
    void Promise.all(asked).then(() => resolve(false));
  });
}

/** The names of the members that `isOldAgentWithAcls`, in lower case. Undefined: a proxy refuses the list, which must not stop the export. */
export async function readOldAgents(consul: Pick<Consul, 'ask'>): Promise<ReadonlySet<string> | undefined> {
  const answer = await consul.ask({ method: 'GET', path: '/v1/agent/members' });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  if (answer.status !== 200 && isTransientError(answer.status, answer.body.toString()))
    throw new Error(`Consul responds ${answer.status} to the request for its members`);
  const members = answer.status === 200 ? await decodeInSlices(answer.body, decodeObjects) : undefined;
  if (members?.ok !== true) return undefined;
  const agents = members.value.filter(isOldAgentWithAcls);
  return new Set(agents.map((member) => stringOf(member, 'Name').toLowerCase()));
}

/** Removes the node of a failed light agent if Consul has a live agent of that name. Replication then copies Consul's node. */
export async function yieldToAgent(
  gateway: GatewayPort,
  node: string,
  read: () => Promise<NodeReading | undefined>,
): Promise<void> {
  const { view, log } = gateway;
  const health = attachedHealth(view, node);
  if (health === undefined || !isNodeNameMirrored(node)) return;
  const found = await read();
  if (found === undefined || !hasLiveAgent(found) || serfHealth(view, node)?.status !== 'critical') return;
  log.info({ node }, "Consul's agent runs on the host of a failed light agent, and has its node again");
  await gateway.propose({ kind: 'attached-node', op: 'remove', node, generation: generationOf(health) });
}
